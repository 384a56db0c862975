"""A byte stream over a socket that supports half-close."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from typing import Final

#: Bytes received at once; usually all that a socket's buffer holds.
CHUNK_SIZE: Final = 256 * 1024

#: Shared by all streams: its content is consumed before the next await.
_chunk = bytearray(CHUNK_SIZE)


class Stream:
    """A connection without TLS."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._socket = sock

    async def readable(self) -> None:
        """Wait until `receive` may return something."""
        loop = asyncio.get_running_loop()
        ready = asyncio.Event()
        loop.add_reader(self._socket.fileno(), ready.set)
        try:
            await ready.wait()
        finally:
            if self._socket.fileno() >= 0:
                loop.remove_reader(self._socket.fileno())

    def receive(self) -> memoryview | None:
        """Return received bytes, which are valid until the next await.

        The result is empty at end of stream, and None if no data is available yet.
        """
        try:
            return memoryview(_chunk)[: self._socket.recv_into(_chunk)]
        except BlockingIOError:
            return None

    def send_now(self, data: memoryview) -> int:
        """Send as much as possible without blocking, and return the number of bytes sent."""
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0

    async def send(self, data: bytes | memoryview) -> None:
        """Send everything. The data must not change meanwhile."""
        await asyncio.get_running_loop().sock_sendall(self._socket, data)

    async def end(self) -> None:
        """Half-close the connection; the peer may continue sending."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """Close both directions at once. Idempotent."""
        if self._socket.fileno() >= 0:
            with suppress(RuntimeError):
                asyncio.get_running_loop().remove_reader(self._socket.fileno())
            self._socket.close()
