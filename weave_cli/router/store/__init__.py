"""The router's persistent state."""
