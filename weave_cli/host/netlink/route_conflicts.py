"""Finds the routes, in any table and either family, that compete with a network's subnet."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.base.host_text import clean_name
from weave_cli.host.netlink.links import find_link, kernel_errors
from weave_cli.host.netlink.netlink_socket import (
    GETROUTE,
    encode_attributes,
    list_objects,
    read_attributes,
    read_number,
    request,
    split_messages,
)
from weave_cli.host.netlink.routes import LOCAL_TABLE, MAIN_TABLE, RTA_OIF, RTA_TABLE, is_default_route
from weave_cli.net.addresses import Cidr, Cidr6
from weave_cli.net.networks import EXPOSURE_PREFIX

# From linux/rtnetlink.h.
_RTA_DST: Final = 1
_RTPROT_KERNEL: Final = 2
_RTN_THROW: Final = 9
_RTM_F_CLONED: Final = 0x200
_RTM_F_LOOKUP_TABLE: Final = 0x1000
#: rtmsg: family, prefix length, protocol, type, flags.
_RTMSG: Final = struct.Struct("=BBxxxBxBI")
#: How a lookup fails at an unreachable, prohibit or blackhole route.
_NO_ROUTE: Final = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL)


class Route(NamedTuple):
    destination: Cidr
    device: str
    """Empty for a route with no next hop, or with several."""
    table: int
    is_connected: bool
    """Whether the host has an address in the destination."""

    def __str__(self) -> str:
        return f"{self.destination} on {self.device}" if self.device else str(self.destination)


class RouteConflictError(HostError):
    """Traffic for the subnet would go the wrong way. `command` is the remedy, if there is one."""

    def __init__(self, message: str, command: str = "") -> None:
        self.command = command
        remedy = "remove the route, if no other traffic needs it"
        if command:
            remedy = f"override your routing rules for it with '{command}', also at each boot"
        super().__init__(message, hint=f"Create the network with another subnet, or {remedy}.")


def check_routes(own: Cidr, device: str) -> None:
    """Raise RouteConflictError if another route takes traffic from the subnet of the host's address."""
    inner = _list_inner_routes(own, device)
    for route in inner:
        if route.table == MAIN_TABLE:
            raise _overlap_error(own, route)
    _check_lookups(own, device, inner)


def check_routing_rules(own: Cidr, device: str) -> None:
    """Like `check_routes`, but ignore the routes of the main table."""
    _check_lookups(own, device, _list_inner_routes(own, device))


def _list_inner_routes(own: Cidr, device: str) -> list[Route]:
    return [route for route in list_overlaps(own, device) if route.destination.prefix_len >= own.prefix_len]


def _check_lookups(own: Cidr, device: str, inner: Iterable[Route]) -> None:
    """Routing rules decide whether other tables apply, so the kernel is asked, once the device is up."""
    if (link := find_link(device)) is None or not link.is_up:
        return
    for target in (own.subnet, *(route.destination for route in inner)):
        # The first and last address of the subnet, and the host's own, have special routes.
        candidates = range(max(target.address, own.usable.start), min(target.network.end, own.usable.end))
        address = next((address for address in candidates if address != own.address), None)
        if address is None:
            continue
        chosen = _look_up(type(own)(address, own.BITS))
        if chosen is None or (chosen.device != device and chosen.table not in (MAIN_TABLE, LOCAL_TABLE)):
            raise _diversion_error(own, chosen)


def check_connected_subnets(own: Cidr, device: str) -> None:
    """Raise RouteConflictError if a route to the subnet could cut this host off from its neighbours."""
    for route in list_wider_routes(own, device):
        if route.is_connected:
            raise _overlap_error(own, route)


def list_wider_routes(own: Cidr, device: str) -> list[Route]:
    """Return the routes from which the subnet takes a part, except default routes."""
    overlaps = (route for route in list_overlaps(own, device) if not is_default_route(route.destination))
    return [route for route in overlaps if route.destination.prefix_len < own.prefix_len]


def _overlap_error(own: Cidr, route: Route) -> RouteConflictError:
    return RouteConflictError(f"subnet {own.subnet} overlaps with this host's route {route}")


def _diversion_error(own: Cidr, chosen: Route | None) -> RouteConflictError:
    message = f"this host's routing rules discard traffic for {own.subnet}"
    if chosen:
        message = f"routing table {chosen.table} sends traffic for {own.subnet} to {chosen.device}"
    program = "ip -6" if isinstance(own, Cidr6) else "ip"
    # Without a priority, a rule is placed ahead of the existing ones.
    # systemd-networkd deletes the rules that it has not added, except those of the kernel.
    return RouteConflictError(message, f"{program} rule add to {own.subnet} lookup main protocol kernel")


def list_overlaps(own: Cidr, device: str) -> Iterator[Route]:
    """Yield the routes that overlap with the subnet, except those on `device` and on the bridge `weave`."""
    return (route for route in _find_overlaps(_dump_routes(own), [own]) if route.device != device)


def list_routed(subnets: Sequence[Cidr]) -> list[Cidr]:
    """Return the destinations of the operator's routes that overlap with these subnets of one family."""
    return _find_routed(_dump_routes(subnets[0]), subnets) if subnets else []


def changes_routed(datagram: bytes, subnets: Sequence[Cidr]) -> bool:
    """Whether these route events may change the result of `list_routed`."""
    return bool(_find_routed((body for _, _, body in split_messages(datagram)), subnets))


def _find_routed(messages: Iterable[bytes], subnets: Sequence[Cidr]) -> list[Cidr]:
    routes = (route for route in _find_overlaps(messages, subnets) if not is_default_route(route.destination))
    return sorted({route.destination for route in routes if not route.device.startswith(EXPOSURE_PREFIX)})


def _dump_routes(subnet: Cidr) -> list[bytes]:
    with kernel_errors("read the routes"):
        return list_objects(GETROUTE, _RTMSG.pack(_family(subnet), 0, 0, 0, 0))


def _find_overlaps(messages: Iterable[bytes], subnets: Sequence[Cidr]) -> Iterator[Route]:
    for message in messages:
        family, _, _, kind, flags = _RTMSG.unpack_from(message)
        networks = [subnet.network for subnet in subnets if _family(subnet) == family]
        if not networks or kind == _RTN_THROW or flags & _RTM_F_CLONED:
            continue
        route = _parse_route(message)
        is_foreign = route.table != LOCAL_TABLE and route.device != BRIDGE
        if is_foreign and any(map(route.destination.network.overlaps, networks)):
            yield route


def _look_up(target: Cidr) -> Route | None:
    """Return the route that the host's own packets take, like `ip route get`."""
    header = _RTMSG.pack(_family(target), target.BITS, 0, 0, _RTM_F_LOOKUP_TABLE)
    destination = encode_attributes({_RTA_DST: target.address.to_bytes(target.BITS // 8)})
    route = None
    with kernel_errors(f"find the route to {target}", dict.fromkeys(_NO_ROUTE)):
        route = _parse_route(request(GETROUTE, header + destination))
    return route


def _parse_route(message: bytes) -> Route:
    family, prefix_len, protocol, _, _ = _RTMSG.unpack_from(message)
    attributes = read_attributes(message[_RTMSG.size :])
    cidr_type = Cidr6 if family == socket.AF_INET6 else Cidr
    device = ""
    with suppress(OSError):
        device = clean_name(socket.if_indextoname(read_number(attributes.get(RTA_OIF))))
    return Route(
        destination=cidr_type(int.from_bytes(attributes.get(_RTA_DST, b"")), prefix_len),
        device=device,
        table=read_number(attributes.get(RTA_TABLE)),
        is_connected=protocol == _RTPROT_KERNEL,
    )


def _family(cidr: Cidr) -> int:
    return socket.AF_INET6 if isinstance(cidr, Cidr6) else socket.AF_INET
