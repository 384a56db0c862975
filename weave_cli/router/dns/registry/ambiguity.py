"""Moved to filters.py."""

from weave_cli.router.dns.registry.filters import without_ambiguous as without_ambiguous
