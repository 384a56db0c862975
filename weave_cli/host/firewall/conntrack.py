"""Removes tracked connections that began before their NAT rule applied.

The kernel consults NAT rules only for a connection's first packet. So a client that keeps sending, such as a
running ping, would never get a response.
"""

from __future__ import annotations

import logging
import socket
import struct
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import DNS_PORT, SPARE_DNS_PORT
from weave_cli.host.firewall.nftables import NETLINK_NETFILTER
from weave_cli.host.netlink.netlink_socket import list_objects, read_attributes, request
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_address

log = logging.getLogger(__name__)

# From linux/netfilter/nfnetlink_conntrack.h.
_GET: Final = 1 << 8 | 1
_DELETE: Final = 1 << 8 | 2
_TUPLE_ORIGINAL: Final = 1
_TUPLE_REPLY: Final = 2
_TUPLE_IP: Final = 1
_TUPLE_PROTOCOL: Final = 2
_PROTOCOL_NUMBER: Final = 1
_SOURCE_PORT: Final = 2
_DESTINATION_PORT: Final = 3
_SOURCE_AND_DESTINATION: Final = {socket.AF_INET: (1, 2), socket.AF_INET6: (3, 4)}
_NFGENMSG: Final = struct.Struct("B3x")


class _Direction(NamedTuple):
    """The packets of one direction of a connection. The ports are 0 in protocols without any."""

    protocol: int
    source: int
    source_port: int
    destination: int
    destination_port: int


def remove_unmasqueraded(own: Cidr) -> None:
    """Remove connections into the subnet of the host's address whose responses would have to leave it."""
    subnet = own.network

    def is_stale(_original: _Direction, reply: _Direction) -> bool:
        return reply.source in subnet and reply.source != own.address and reply.destination not in subnet

    _remove(socket.AF_INET6 if isinstance(own, Cidr6) else socket.AF_INET, is_stale)


def remove_unredirected(addresses: Collection[str]) -> None:
    """Remove the UDP flows to port 53 of these IPv4 addresses that do not lead to the spare port."""
    servers = set(map(parse_any_address, addresses))

    def is_stale(original: _Direction, reply: _Direction) -> bool:
        is_query = (original.protocol, original.destination_port) == (socket.IPPROTO_UDP, DNS_PORT)
        return is_query and original.destination in servers and reply.source_port != SPARE_DNS_PORT

    _remove(socket.AF_INET, is_stale)


def _remove(family: socket.AddressFamily, is_stale: Callable[[_Direction, _Direction], bool]) -> None:
    try:
        for entry in list_objects(_GET, _NFGENMSG.pack(family), NETLINK_NETFILTER):
            tuples = read_attributes(entry[_NFGENMSG.size :])
            if is_stale(*(_read_direction(tuples[kind], family) for kind in (_TUPLE_ORIGINAL, _TUPLE_REPLY))):
                with suppress(FileNotFoundError):  # it has just expired
                    request(_DELETE, entry, protocol=NETLINK_NETFILTER)
    except OSError as error:  # new connections work anyway
        log.warning("cannot remove stale connections: %s", error)


def _read_direction(data: bytes, family: socket.AddressFamily) -> _Direction:
    parts = read_attributes(data)
    addresses, transport = read_attributes(parts[_TUPLE_IP]), read_attributes(parts[_TUPLE_PROTOCOL])
    source, destination = (int.from_bytes(addresses[kind]) for kind in _SOURCE_AND_DESTINATION[family])
    protocol, source_port, destination_port = (
        int.from_bytes(transport.get(kind, b""))
        for kind in (_PROTOCOL_NUMBER, _SOURCE_PORT, _DESTINATION_PORT)
    )
    return _Direction(protocol, source, source_port, destination, destination_port)
