"""Removes tracked connections that began before their NAT rule applied.

The kernel consults NAT rules only for a connection's first packet. So a client that keeps sending, such as a
running ping, would never get a response.
"""

from __future__ import annotations

import logging
import socket
import struct
from contextlib import suppress
from typing import Final

from weave_cli.host.firewall.nftables import NETLINK_NETFILTER
from weave_cli.host.netlink.netlink_socket import list_objects, read_attributes, request
from weave_cli.net.addresses import Cidr, Cidr6

log = logging.getLogger(__name__)

# From linux/netfilter/nfnetlink_conntrack.h.
_GET: Final = 1 << 8 | 1
_DELETE: Final = 1 << 8 | 2
_TUPLE_REPLY: Final = 2
_TUPLE_IP: Final = 1
_SOURCE_AND_DESTINATION: Final = {socket.AF_INET: (1, 2), socket.AF_INET6: (3, 4)}
_NFGENMSG: Final = struct.Struct("B3x")


def remove_unmasqueraded(own: Cidr) -> None:
    """Remove connections into the subnet of the host's address whose responses would have to leave it."""
    family = socket.AF_INET6 if isinstance(own, Cidr6) else socket.AF_INET
    subnet = own.network
    try:
        for entry in list_objects(_GET, _NFGENMSG.pack(family), NETLINK_NETFILTER):
            reply = read_attributes(entry[_NFGENMSG.size :])[_TUPLE_REPLY]
            addresses = read_attributes(read_attributes(reply)[_TUPLE_IP])
            server, client = (int.from_bytes(addresses[kind]) for kind in _SOURCE_AND_DESTINATION[family])
            if server in subnet and server != own.address and client not in subnet:
                with suppress(FileNotFoundError):  # it has just expired
                    request(_DELETE, entry, protocol=NETLINK_NETFILTER)
    except OSError as error:  # new connections work anyway
        log.warning("cannot remove stale connections to %s: %s", own.subnet, error)
