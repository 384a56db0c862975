"""Moved to stored_names.py."""

from weave_cli.router.dns.registry.stored_names import save_former_names as save_former_names
from weave_cli.router.dns.registry.stored_names import take_former_names as take_former_names
