"""Leases, by which other hosts take over the addresses of an ephemeral host (docs/protocol/leases.md)."""
