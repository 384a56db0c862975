"""Byte streams over a socket, plain or with TLS, that support half-close.

asyncio's TLS streams close both directions when the other side closes one. `docker run -i` would then lose
what the container prints after the end of its input.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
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
        loop, ready = asyncio.get_running_loop(), asyncio.Event()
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


class TlsStream(Stream):
    """The server's side of TLS; call `handshake` first."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext) -> None:
        super().__init__(sock)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._sending = asyncio.Lock()
        self._has_ended = False

    async def handshake(self) -> None:
        """Raises ssl.SSLError if it fails, and ConnectionError if the client disconnects."""
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._flush()
                await self.readable()
                if self._feed() is False:
                    raise ConnectionResetError("disconnected during the handshake") from None
            except ssl.SSLError:
                with suppress(OSError):
                    await self._flush()  # sends the alert with the reason
                raise
            else:
                await self._flush()
                return

    async def readable(self) -> None:
        if not (self._tls.pending() or self._incoming.pending):
            await super().readable()

    def receive(self) -> memoryview | None:
        if self._has_ended:
            return memoryview(b"")
        size = self._read()
        if size is None:
            if self._feed() is None:
                return None
            size = self._read()
        if size == 0:
            self._has_ended = True
        return None if size is None else memoryview(_chunk)[:size]

    def _read(self) -> int | None:
        try:
            return self._tls.read(CHUNK_SIZE, _chunk)  # type: ignore[return-value]
        except ssl.SSLWantReadError:
            return None
        except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
            return 0

    def _feed(self) -> bool | None:
        """Pass received bytes to TLS. Returns False at end of stream, and None if no data is available."""
        if (data := super().receive()) is None:
            return None
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()
        return bool(data)

    def send_now(self, data: memoryview) -> int:
        """Send nothing: once data is encrypted it must be sent, which may block."""
        return 0

    async def send(self, data: bytes | memoryview) -> None:
        async with self._sending:
            view = memoryview(data)
            while view:
                view = view[self._tls.write(view[:CHUNK_SIZE]) :]
                await self._flush()

    async def _flush(self) -> None:
        if self._outgoing.pending:
            await super().send(self._outgoing.read())

    async def end(self) -> None:
        async with self._sending:
            with suppress(ssl.SSLError, OSError):
                try:
                    self._tls.unwrap()  # closes only our direction
                finally:
                    await self._flush()
            await super().end()
