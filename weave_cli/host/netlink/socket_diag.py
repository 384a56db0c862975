"""Asks the kernel about the TCP sockets in the calling thread's namespace; see sock_diag(7)."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from weave_cli.host.netlink.ip_sockets import family_of, pack_ip
from weave_cli.host.netlink.netlink_socket import list_objects, request

# linux/sock_diag.h and linux/inet_diag.h
_SOCK_DIAG: Final = 4
_BY_FAMILY: Final = 20
_ALL: Final = 0xFFFFFFFF
#: The start of inet_diag_req_v2, and its inet_diag_sockid: ports, addresses, interface and cookie.
_REQUEST: Final = struct.Struct("=BBBxI")
_SOCKET: Final = struct.Struct("!HH16s16s4xII")
#: The state, user ID and inode in inet_diag_msg. The socket and three numbers lie in between.
_RESPONSE: Final = struct.Struct("=xB2x48x12xII")
_SOCKET_OFFSET: Final = 4
_LISTENING: Final = 10
_CONNECTED_STATES: Final = 0xFFF & ~(1 << _LISTENING)


def find_tcp_socket(client: tuple[str, int], server: tuple[str, int]) -> tuple[int, int] | None:
    """Return the user ID and inode; None for an unknown socket or a kernel without inet_diag."""
    endpoints = (client[1], server[1], pack_ip(client[0]), pack_ip(server[0]))
    query = _REQUEST.pack(family_of(client[0]), socket.IPPROTO_TCP, 0, _ALL)
    query += _SOCKET.pack(*endpoints, _ALL, _ALL)
    with suppress(OSError):
        state, uid, inode = _RESPONSE.unpack_from(request(_BY_FAMILY, query, protocol=_SOCK_DIAG))
        # Without such a connection, the kernel returns any listener on the client's port.
        return None if state == _LISTENING else (uid, inode)
    return None


def list_tcp_peers() -> set[IPv4Address]:
    """Return the IPv4 addresses at the far end of all connections. Raises OSError without inet_diag."""
    peers = set()
    for family in (socket.AF_INET, socket.AF_INET6):
        query = _REQUEST.pack(family, socket.IPPROTO_TCP, 0, _CONNECTED_STATES) + bytes(_SOCKET.size)
        for body in list_objects(_BY_FAMILY, query, _SOCK_DIAG):
            _, _, _, remote, _, _ = _SOCKET.unpack_from(body, _SOCKET_OFFSET)
            if family == socket.AF_INET:
                peers.add(IPv4Address(remote[:4]))
            elif mapped := IPv6Address(remote).ipv4_mapped:
                peers.add(mapped)
    return peers
