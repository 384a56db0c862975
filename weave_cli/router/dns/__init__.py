"""weaveDNS. See docs/protocol/names.md."""
