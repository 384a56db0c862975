"""Moved to filters.py."""

from weave_cli.router.dns.registry.filters import Subnets as Subnets
