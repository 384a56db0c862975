"""Connects to Unix sockets, which `socket.create_connection` cannot do, and identifies the other end."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

_CREDENTIALS: Final = struct.Struct("3i")  # pid, uid, gid


def connect_unix(path: str, timeout_s: float) -> socket.socket:
    """Return a socket that is connected to `path` and has this timeout. Raises OSError."""
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.settimeout(timeout_s)
        sock.connect(path)
    except BaseException:
        sock.close()
        raise
    return sock


def has_listener(path: str | Path) -> bool:
    """Whether a process listens on the socket. Raises OSError if that cannot be determined."""
    with suppress(ConnectionRefusedError, FileNotFoundError), connect_unix(str(path), 1.0):
        return True
    return False


def is_served_by_root(sock: socket.socket) -> bool:
    """Whether the other end of a connection belongs to root."""
    return read_credentials(sock)[1] == 0


def read_credentials(sock: socket.socket) -> tuple[int, int]:
    """Return the PID and user ID of the other end of a connection."""
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, _ = _CREDENTIALS.unpack(credentials)
    return pid, uid
