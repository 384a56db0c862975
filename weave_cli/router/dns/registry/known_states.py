"""Moved to gossip.py."""

from weave_cli.router.dns.registry.gossip import KnownStates as KnownStates
