"""Addresses, network identifiers, ports and checksums."""
