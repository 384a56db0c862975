"""This host's routes, and the MTU of the underlay network that they lead to."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from weave_cli.base.names import (
    BRIDGE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
    TAP_DEVICE,
    TUNNEL_DEVICE,
    VXLAN_DEVICE,
)
from weave_cli.host.netlink.links import dump, list_links, netlink_call
from weave_cli.net.addresses import Cidr

_ROUTES: Final = Path("/proc/net/route")

# Columns of /proc/net/route.
_DEVICE, _DESTINATION, _MASK = 0, 1, 7

_MAIN_TABLE: Final = 254
_DEFAULT_MTU: Final = 1500

#: Devices that lead to containers. Docker's user-defined bridges start with `br-`.
_CONTAINER_DEVICES: Final = (
    BRIDGE,
    VXLAN_DEVICE,
    TAP_DEVICE,
    TUNNEL_DEVICE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
)
_CONTAINER_PREFIXES: Final = ("br-", "veth", "docker")


def list_routes() -> list[tuple[Cidr, str]]:
    """Return (destination, device) for the IPv4 routes, except default routes and the weave bridge's."""
    parsed = _parse_routes(_ROUTES.read_text().splitlines()[1:])
    return [(route, device) for route, device in parsed if device != BRIDGE and route.prefix_len > 0]


def _parse_routes(lines: Iterable[str]) -> Iterator[tuple[Cidr, str]]:
    """Parse the lines of /proc/net/route after the header."""
    for line in lines:
        fields = line.split()
        destination, mask = (socket.ntohl(int(fields[column], 16)) for column in (_DESTINATION, _MASK))
        yield Cidr(destination, mask.bit_count()), fields[_DEVICE]


def read_underlay_mtu() -> int:
    """Return the MTU of the default route's device, or else the smallest MTU of any possible uplink."""
    default, links = _default_devices(socket.AF_INET) or _default_devices(socket.AF_INET6), list_links()
    routed = [link for link in links if link.index in default]
    uplinks = [link for link in links if _may_be_uplink(link.name) and link.is_up and link.master is None]
    return min((link.mtu for link in routed or uplinks), default=_DEFAULT_MTU)


def _may_be_uplink(name: str) -> bool:
    return name != "lo" and name not in _CONTAINER_DEVICES and not name.startswith(_CONTAINER_PREFIXES)


def _default_devices(family: int) -> set[int]:
    """Return the device indices of the best default route, one for each next hop."""
    with netlink_call("read the routes") as netlink:
        routes: list[Any] = [
            route
            for route in dump(lambda: netlink.route("dump", family=family))
            if route["family"] == family  # a kernel without IPv6 returns the routes of all families
            and route["dst_len"] == 0
            and (route.get_attr("RTA_TABLE") or route["table"]) == _MAIN_TABLE
        ]
    if not routes:
        return set()
    best = min(routes, key=lambda route: route.get_attr("RTA_PRIORITY") or 0)
    device = best.get_attr("RTA_OIF")
    if device is not None:
        return {device}
    return {hop["oif"] for hop in best.get_attr("RTA_MULTIPATH") or ()}
