"""The placements of Compose projects on all hosts (docs/protocol/placements.md)."""
