"""Decides whether weaveDNS or the API may listen on an address that this host does not have yet."""

from __future__ import annotations

from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.dns.server.sockets import RESTART_MARKER


def may_come_later(address: str, options: RouterOptions) -> bool:
    """After a boot, a VPN may still be down. At the first start, the address may be a typing error."""
    return address == options.host or RESTART_MARKER.exists()
