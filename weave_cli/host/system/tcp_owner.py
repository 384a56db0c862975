"""Find the user and process of a local TCP client, through netlink if available and otherwise /proc."""

from __future__ import annotations

from weave_cli.host.netlink.socket_diag import find_tcp_socket
from weave_cli.host.system.listeners import (
    V4_MAPPED,
    Owner,
    find_socket_owner,
    format_as_in_proc,
    read_sockets,
)

# Columns of /proc/net/tcp[6].
_LOCAL = 1
_STATE = 3
_UID = 7
_INODE = 9
_LISTENING = 10  # a state


def find_tcp_owner(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """Return the user ID of a TCP client; None if it is not on this host or has closed the connection.

    `client` and `server` are the addresses as the server's socket reports them.
    """
    if response := find_tcp_socket(client, server):
        uid, inode = response
        return uid if inode else None  # a closed socket appears to belong to root
    row = _find_row(client, server)
    return None if row is None else int(row[_UID])


def find_tcp_program(client: tuple[str, int]) -> Owner | None:
    """Return the process of a TCP client; None if it is not visible or has closed the connection."""
    row = _find_row(client)
    return None if row is None else find_socket_owner({row[_INODE]})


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
