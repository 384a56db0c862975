"""Reads the head of Docker's response without consuming the bytes that follow it."""

from __future__ import annotations

import errno
import socket


def read_head(sock: socket.socket) -> bytes:
    """Read exactly the status line and headers of an HTTP response."""
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        byte = sock.recv(1)
        if not byte:
            raise ConnectionResetError(errno.ECONNRESET, "Docker closed the connection")
        head += byte
    return head
