"""The `weave` command."""
