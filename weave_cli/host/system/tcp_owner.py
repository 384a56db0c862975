"""Find the user and process of a local TCP client, through netlink if available and otherwise /proc."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from typing import Final

from weave_cli.host.netlink.ip_sockets import family_of, pack_ip
from weave_cli.host.netlink.netlink_socket import request
from weave_cli.host.system.listeners import (
    V4_MAPPED,
    Owner,
    find_socket_owner,
    format_as_in_proc,
    read_sockets,
)

# linux/sock_diag.h and linux/inet_diag.h
_SOCK_DIAG: Final = 4
_BY_FAMILY: Final = 20
_ALL: Final = 0xFFFFFFFF
#: The start of inet_diag_req_v2, and its inet_diag_sockid: ports, addresses, interface and cookie.
_REQUEST: Final = struct.Struct("=BBBxI")
_SOCKET: Final = struct.Struct("!HH16s16s4xII")
#: The state, user ID and inode in inet_diag_msg. The socket and three numbers lie in between.
_RESPONSE: Final = struct.Struct("=xB2x48x12xII")
_LISTENING: Final = 10

# Columns of /proc/net/tcp[6].
_LOCAL = 1
_STATE = 3
_UID = 7
_INODE = 9


def find_tcp_owner(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """Return the user ID of a TCP client; None if it is not on this host or has closed the connection.

    `client` and `server` are the addresses as the server's socket reports them.
    """
    if response := _query_kernel(client, server):
        uid, inode = response
        return uid if inode else None  # a closed socket appears to belong to root
    row = _find_row(client, server)
    return None if row is None else int(row[_UID])


def find_tcp_program(client: tuple[str, int]) -> Owner | None:
    """Return the process of a TCP client; None if it is not visible or has closed the connection."""
    row = _find_row(client)
    return None if row is None else find_socket_owner({row[_INODE]})


def _query_kernel(client: tuple[str, int], server: tuple[str, int]) -> tuple[int, int] | None:
    """Return the user ID and inode; None for an unknown socket or a kernel without inet_diag."""
    endpoints = (client[1], server[1], pack_ip(client[0]), pack_ip(server[0]))
    query = _REQUEST.pack(family_of(client[0]), socket.IPPROTO_TCP, 0, _ALL)
    query += _SOCKET.pack(*endpoints, _ALL, _ALL)
    with suppress(OSError):
        state, uid, inode = _RESPONSE.unpack_from(request(_BY_FAMILY, query, protocol=_SOCK_DIAG))
        # Without such a connection, the kernel returns any listener on the client's port.
        return None if state == _LISTENING else (uid, inode)
    return None


def _find_row(*endpoints: tuple[str, int]) -> list[str] | None:
    """Return the columns of the socket with this local address and, if given, this remote address."""
    texts = [f"{format_as_in_proc(address)}:{port:04X}" for address, port in endpoints]
    wanted = [texts, [V4_MAPPED + text for text in texts]]
    for columns in read_sockets("tcp"):
        # A closed socket has no inode, and appears to belong to root.
        is_connected = columns[_INODE] != "0" and int(columns[_STATE], 16) != _LISTENING
        if is_connected and columns[_LOCAL : _LOCAL + len(endpoints)] in wanted:
            return columns
    return None
