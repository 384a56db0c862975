"""Container records: network-scoped names and health. See docs/protocol/names.md."""
