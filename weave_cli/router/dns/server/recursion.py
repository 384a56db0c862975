"""Moved to clients.py."""

from weave_cli.router.dns.server.clients import RecursionPolicy as RecursionPolicy
