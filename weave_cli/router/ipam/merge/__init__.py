"""Merges two meshes that divided the range separately (docs/protocol/merging.md). Start with channel.py."""
