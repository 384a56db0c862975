"""IP address allocation. See docs/protocol/addresses.md."""
