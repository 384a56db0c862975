"""The routes of this host and its containers, and the MTU of the underlay network that they lead to."""

from __future__ import annotations

import errno
import re
import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Final

from weave_cli.base.host_text import read_rows, split_columns
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.iproute import dump_iproute
from weave_cli.host.netlink.links import kernel_errors, list_links
from weave_cli.host.netlink.netlink_socket import (
    GETROUTE,
    GETRULE,
    ROUTE,
    encode_attributes,
    list_objects,
    read_attributes,
)
from weave_cli.net.addresses import Cidr, parse_address, parse_cidr

_ROUTES: Final = Path("/proc/net/route")

# Columns of /proc/net/route.
_DEVICE = 0
_DESTINATION = 1
_MASK = 7
_ANY: Final = "00000000"

# From linux/rtnetlink.h.
_DEFAULT_TABLE: Final = 253
MAIN_TABLE: Final = 254
LOCAL_TABLE: Final = 255

_FIRST_GROUP: Final = parse_address("224.0.0.0")
_DEFAULT_MTU: Final = 1500
_MIN_SUBNET_PREFIX_LEN: Final = 8
#: Not routed on the internet, so a route into it leads to a local subnet.
RESERVED: Final = parse_cidr("240.0.0.0/4")

_OWN_DEVICE: Final = re.compile(r"weave|weave(br|vx6?|tp|ex|xp|te)?-.+|vethw[elg].+")
#: Loopback, the placeholder for no device in /proc/net/route, and weave's own devices.
_NO_UNDERLAY: Final = re.compile(rf"lo|\*|{_OWN_DEVICE.pattern}")
#: Devices that lead to containers. Docker's user-defined bridges start with `br-`.
_CONTAINER_PREFIXES: Final = ("br-", "veth", "docker")
_RTN_UNICAST: Final = 1
RTA_OIF: Final = 4
_RTA_GATEWAY: Final = 5
RTA_TABLE: Final = 15


def is_default_route(destination: Cidr) -> bool:
    """Whether the route is a default route or a part of one, like OpenVPN's 0.0.0.0/1 and 128.0.0.0/1."""
    return destination.prefix_len < _MIN_SUBNET_PREFIX_LEN and destination.address not in RESERVED.network


def list_routes() -> list[tuple[Cidr, str]]:
    """Return (destination, device) for the IPv4 routes, except default routes and weave's own."""
    parsed = _parse_routes(read_rows(_ROUTES)[1:])
    return [
        (route, device)
        for route, device in parsed
        if not _OWN_DEVICE.fullmatch(device) and not is_default_route(route)
    ]


def _parse_routes(rows: Iterable[list[str]]) -> Iterator[tuple[Cidr, str]]:
    """Parse the rows of /proc/net/route after the header."""
    for fields in rows:
        destination, mask = (socket.ntohl(int(fields[column], 16)) for column in (_DESTINATION, _MASK))
        yield Cidr(destination, mask.bit_count()), fields[_DEVICE]


def read_underlay_mtu() -> int:
    """Return the MTU of the default route's device, or else the smallest MTU of any possible uplink."""
    links = [link for link in list_links() if not _NO_UNDERLAY.fullmatch(link.name)]
    indices = {link.index for link in links}
    default = _default_devices(socket.AF_INET, indices) or _default_devices(socket.AF_INET6, indices)
    routed = [link for link in links if link.index in default]
    active = (link for link in links if link.is_up and link.master is None)
    uplinks = [link for link in active if not link.name.startswith(_CONTAINER_PREFIXES)]
    return min((link.mtu for link in routed or uplinks), default=_DEFAULT_MTU)


def list_routing_rules() -> list[bytes]:
    """Return the undecoded IPv4 routing rules, cheaply enough to poll for changes. Raises OSError."""
    return list_objects(GETRULE, ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0))


def list_table(table: int) -> list[bytes]:
    """Return the undecoded IPv4 routes of one table. Raises OSError if it has never existed."""
    query = ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0) + encode_attributes({RTA_TABLE: table})
    return list_objects(GETROUTE, query, is_strict=True)


def has_next_hop_on(device: str) -> bool:
    """Whether an IPv4 route of any table leads to a router on this device; False if that is unknown."""
    try:
        index = encode_attributes({RTA_OIF: socket.if_nametoindex(device)})
        routes = list_objects(GETROUTE, ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0) + index, is_strict=True)
    except OSError:
        return False
    return any(_RTA_GATEWAY in read_attributes(route[ROUTE.size :]) for route in routes)


def uses_custom_tables() -> bool:
    """Return whether any IPv4 routing rule leads elsewhere than to a built-in table. Raises HostError."""
    rules = []
    with kernel_errors("read the routing rules", {errno.EOPNOTSUPP: None}):
        rules = list_routing_rules()
    tables = {table for _, _, table, *_ in map(ROUTE.unpack_from, rules)}
    return not tables <= {_DEFAULT_TABLE, MAIN_TABLE, LOCAL_TABLE}


def _default_devices(family: int, candidates: set[int]) -> set[int]:
    """Return the device indices of the best default route over these devices, one for each next hop."""
    with kernel_errors("read the routes"):
        routes = dump_iproute(lambda netlink: netlink.get_default_routes(family=family))
    # pyroute2 returns the routes of all tables, and a kernel without IPv6 those of all families.
    defaults = [route for route in routes if (route["family"], route["table"]) == (family, MAIN_TABLE)]
    for route in sorted(defaults, key=lambda route: route.get_attr("RTA_PRIORITY") or 0):
        hops = [hop["oif"] for hop in route.get_attr("RTA_MULTIPATH") or ()]
        devices = candidates.intersection(hops or [route.get_attr("RTA_OIF")])
        if devices and route["type"] == _RTN_UNICAST:
            return devices
    return set()


def read_uplink_mtu() -> int:
    """Return the MTU of the default route's device. Raises HostError.

    With an IPv4 default route this does not load pyroute2, which would cost the plugin 10 MB.
    """
    with suppress(OSError), _ROUTES.open("rb") as file:
        columns = split_columns(next(file))
        routes = (dict(zip(columns, split_columns(line), strict=False)) for line in file)
        # The list is sorted by destination, and may be very long.
        first = takewhile(lambda route: route["Destination"] == _ANY, routes)
        usable = (route for route in first if not _NO_UNDERLAY.fullmatch(route["Iface"]))
        if defaults := [route for route in usable if route["Mask"] == _ANY]:
            return read_mtu(min(defaults, key=lambda route: int(route["Metric"]))["Iface"])
    return read_underlay_mtu()


def uses_reserved_addresses() -> bool:
    """Whether the host has subnets, such as Docker's bridges, that a route for 224.0.0.0/3 would cut off."""
    return any(route.address in RESERVED.network for route, _ in list_routes())


def read_multicast_prefixes(pid: int) -> set[int]:
    """Return the prefix lengths of the routes for 224.0.0.0 in a process's namespace. Raises OSError."""
    header, *rows = read_rows(f"/proc/{pid}/net/route") or [[]]
    return {
        int(row[header.index("Mask")], 16).bit_count()
        for row in rows
        if socket.ntohl(int(row[header.index("Destination")], 16)) == _FIRST_GROUP
    }
