"""Resolves the name of a peer to addresses outside weave's own networks.

Avahi also announces an exposed host on the weave bridge, and returns whichever address it has heard first.
Routers cannot connect there. Neither the C library nor Avahi's socket can be limited to an interface, so in
that case the query is repeated on the host's other interfaces.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import BRIDGE
from weave_cli.host.netlink.ip_sockets import resolve_host
from weave_cli.host.system.avahi import is_mdns_name, resolve_with_avahi
from weave_cli.host.system.own_addresses import is_behind_weave, list_external_ipv4

_GROUP: Final = "224.0.0.251"
_PORT: Final = 5353
_TTL: Final = 255
_MAX_MESSAGE: Final = 9000
#: A responder sends a record at most once a second (RFC 6762, 6).
_RETRY_S: Final = 1.1
_ATTEMPTS: Final = 2


def resolve_peer(name: str) -> list[str]:
    """Return a peer's addresses, IPv4 first. May block for long. Raises OSError or UnicodeError."""
    try:
        addresses = resolve_host(name)
    except OSError:
        if (address := resolve_with_avahi(name)) is None:
            raise
        addresses = [address]
    if not is_mdns_name(name) or not any(map(is_behind_weave, addresses)):
        return addresses
    if usable := _without_overlay([*_query_lan(name), *addresses]):
        return usable
    raise OSError(
        errno.EHOSTUNREACH,
        f"its address {addresses[0]} is inside weave's own network. If that host is up, use its LAN address,"
        f" or set deny-interfaces={BRIDGE} in this host's /etc/avahi/avahi-daemon.conf and restart Avahi",
    )


def _without_overlay(addresses: list[str]) -> list[str]:
    return [address for address in dict.fromkeys(addresses) if not is_behind_weave(address)]


def _query_lan(name: str) -> list[str]:
    from weave_cli.net import mdns  # few routers need dnspython, which costs 2 MB

    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        # Queries from this port get multicast responses, which the firewall already admits for Avahi. Bound
        # to the group, the socket takes no unicast packets away from Avahi.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, _TTL)
        sock.bind((_GROUP, _PORT))
        for _ in range(_ATTEMPTS):
            # Linux passes on the group's packets from all interfaces on which Avahi has joined it.
            for source in list_external_ipv4():
                with suppress(OSError):  # the interface is down
                    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(source))
                    sock.sendto(mdns.encode_query(name), (_GROUP, _PORT))
            if addresses := _receive_addresses(sock, partial(mdns.parse_addresses, name=name)):
                return addresses
    return []


def _receive_addresses(sock: socket.socket, parse: Callable[[bytes], list[str]]) -> list[str]:
    deadline = read_steady() + _RETRY_S
    with suppress(TimeoutError):
        while (remaining_s := deadline - read_steady()) > 0:
            sock.settimeout(remaining_s)
            if addresses := _without_overlay(parse(sock.recv(_MAX_MESSAGE))):
                return addresses
    return []
