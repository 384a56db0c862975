"""Docker API clients."""
