"""Finds who is behind a local TCP client: by netlink where the kernel has that, and from /proc."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from pathlib import Path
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
#: inet_diag_req_v2 up to the addresses, and those with ports, interface and cookie: inet_diag_sockid.
_QUESTION: Final = struct.Struct("=BBBxI")
_SOCKET: Final = struct.Struct("!HH16s16s4xII")
#: The end of inet_diag_msg: user ID and inode, after state, socket and three numbers.
_ANSWER: Final = struct.Struct("=4x48x12xII")

# Columns of /proc/net/tcp[6].
_LOCAL, _UID, _INODE = 1, 7, 9


def find_tcp_owner(
    client: tuple[str, int], server: tuple[str, int], *, proc: Path = Path("/proc")
) -> int | None:
    """User ID of the process behind an IP address and port; None if it is not on this host, or has
    closed the connection.

    client, server: as the server's socket reports them.
    """
    if answer := _ask_kernel(client, server):
        uid, inode = answer
        return uid if inode else None  # a closed socket seems to be root's
    found = _find_row((_printed(*client), _printed(*server)), proc)
    return None if found is None else int(found[_UID])


def find_tcp_program(client: tuple[str, int], *, proc: Path = Path("/proc")) -> Owner | None:
    """The process behind an IP address and port; None if it is not visible, or has closed it."""
    found = _find_row((_printed(*client),), proc)
    return None if found is None else find_socket_owner({found[_INODE]}, proc)


def _ask_kernel(client: tuple[str, int], server: tuple[str, int]) -> tuple[int, int] | None:
    """User ID and inode. None for an unknown socket, and for a kernel without inet_diag."""
    ends = (client[1], server[1], pack_ip(client[0]), pack_ip(server[0]))
    question = _QUESTION.pack(family_of(client[0]), socket.IPPROTO_TCP, 0, _ALL)
    question += _SOCKET.pack(*ends, _ALL, _ALL)
    with suppress(OSError):
        return _ANSWER.unpack_from(request(_BY_FAMILY, question, protocol=_SOCK_DIAG))
    return None


def _find_row(ends: tuple[str, ...], proc: Path) -> list[str] | None:
    """The columns of the socket with this local address, and this remote one if given."""
    wanted = [[f"{prefix}{end}" for end in ends] for prefix in ("", V4_MAPPED)]
    for columns in read_sockets("tcp", proc):
        # A closed socket has no inode, and seems to be root's.
        if columns[_LOCAL : _LOCAL + len(ends)] in wanted and columns[_INODE] != "0":
            return columns
    return None


def _printed(address: str, port: int) -> str:
    return f"{format_as_in_proc(address)}:{port:04X}"
