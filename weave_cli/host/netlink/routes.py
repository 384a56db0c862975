"""This host's routes, and the MTU of the underlay network that they lead to."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.names import (
    BRIDGE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
    TAP_DEVICE,
    TUNNEL_DEVICE,
    VXLAN_DEVICE,
)
from weave_cli.host.netlink.links import kernel_errors, list_links
from weave_cli.host.netlink.netlink_socket import (
    CREATE,
    EXCLUSIVE,
    GETROUTE,
    GETRULE,
    NEWROUTE,
    ROUTE,
    encode_attributes,
    list_objects,
    read_attributes,
    read_number,
    request,
)
from weave_cli.net.addresses import Cidr

_ROUTES: Final = Path("/proc/net/route")

# Columns of /proc/net/route.
_DEVICE, _DESTINATION, _MASK = 0, 1, 7

# From linux/rtnetlink.h.
_RTA_DST, _RTA_OIF, _RTA_PRIORITY, _RTA_MULTIPATH, _RTA_TABLE = 1, 4, 6, 9, 15
_MAIN_TABLE, _PROTOCOL_BOOT, _SCOPE_LINK, _UNICAST = 254, 3, 253, 1
#: struct rtnexthop: its length including attributes, and the device index.
_NEXT_HOP: Final = struct.Struct("=Hxxi")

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


class _Route(NamedTuple):
    prefix_len: int
    table: int
    attributes: dict[int, bytes]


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


def ensure_device_route(destination: Cidr, index: int) -> None:
    """Route an IPv4 subnet through a device, unless it already has a route. Raises OSError."""
    packed = destination.address.to_bytes(4, "big")
    for route in _dump_routes(socket.AF_INET):
        if (route.attributes.get(_RTA_DST), route.prefix_len) == (packed, destination.prefix_len):
            return
    # `ip route` omits the protocol `boot`, so the line matches the one that scripts expect from Weave Net.
    header = ROUTE.pack(
        socket.AF_INET, destination.prefix_len, _MAIN_TABLE, _PROTOCOL_BOOT, _SCOPE_LINK, _UNICAST
    )
    request(NEWROUTE, header + encode_attributes({_RTA_DST: packed, _RTA_OIF: index}), CREATE | EXCLUSIVE)


def list_routing_rules() -> list[bytes]:
    """Return the raw IPv4 routing rules, which have the same header as routes. Raises OSError."""
    return list_objects(GETRULE, ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0))


def _dump_routes(family: int) -> Iterator[_Route]:
    for body in list_objects(GETROUTE, ROUTE.pack(family, 0, 0, 0, 0, 0)):
        route_family, prefix_len, table, *_ = ROUTE.unpack_from(body)
        if route_family == family:  # a kernel without IPv6 returns the routes of all families
            attributes = read_attributes(body[ROUTE.size :])
            yield _Route(prefix_len, read_number(attributes.get(_RTA_TABLE)) or table, attributes)


def _default_devices(family: int) -> set[int]:
    """Return the device indices of the best default route, one for each next hop."""
    with kernel_errors("read the routes"):
        defaults = [
            route.attributes
            for route in _dump_routes(family)
            if route.prefix_len == 0 and route.table == _MAIN_TABLE
        ]
    if not defaults:
        return set()
    best = min(defaults, key=lambda route: int.from_bytes(route.get(_RTA_PRIORITY, b""), sys.byteorder))
    if _RTA_OIF in best:
        return {read_number(best[_RTA_OIF])}
    devices, hops = set(), best.get(_RTA_MULTIPATH, b"")
    while hops:
        length, index = _NEXT_HOP.unpack_from(hops)
        devices.add(index)
        hops = hops[length:]
    return devices
