"""Receives the kernel's events from a netlink socket that does not block."""

from __future__ import annotations

import asyncio
import errno
import socket
from typing import Final

_LONGEST_EVENT: Final = 1 << 16


async def receive_events(opened: socket.socket) -> tuple[list[bytes], bool]:
    """Wait for an event; returns all that have come, and whether more came than the socket holds."""
    events = []
    try:
        events.append(await asyncio.get_running_loop().sock_recv(opened, _LONGEST_EVENT))
        while True:
            events.append(opened.recv(_LONGEST_EVENT))
    except OSError as error:
        if error.errno not in (errno.EAGAIN, errno.ENOBUFS):
            raise
        return events, error.errno == errno.ENOBUFS
