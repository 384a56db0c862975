"""Moved to stored_names.py."""

from weave_cli.router.dns.registry.stored_names import KeptNames as KeptNames
