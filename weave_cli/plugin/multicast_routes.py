"""Chooses the route that sends a container's multicast to a weave network instead of the default route."""

from __future__ import annotations

from enum import StrEnum

from weave_cli.host.netlink.routes import uses_reserved_addresses
from weave_cli.net.network_config import NetworkConfig


class MulticastRoute(StrEnum):
    EXACT = "224.0.0.0/4"
    FALLBACK = "224.0.0.0/3"
    """Yields to a route for 224.0.0.0/4, which a container can still add: Docker cannot set a metric.

    It also covers the broadcast address 255.255.255.255, and the reserved addresses from 240.0.0.0.
    """


def choose_route(config: NetworkConfig | None, *, allows_fallback: bool) -> MulticastRoute | None:
    """Return the route for containers on this network. allows_fallback: no `--no-multicast-route`."""
    if config is None:
        return None
    if config.has_multicast:
        return MulticastRoute.EXACT
    if config.wants_fallback_route and allows_fallback and not uses_reserved_addresses():
        return MulticastRoute.FALLBACK
    return None
