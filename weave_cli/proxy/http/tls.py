"""The server's side of TLS, with half-close. Only a proxy with TLS imports this module.

asyncio's TLS streams close both directions when the other side closes one. `docker run -i` would then lose
what the container prints after the end of its input.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from contextlib import suppress

from weave_cli.base.errors import UsageError
from weave_cli.proxy.http.streams import CHUNK_SIZE, Stream

#: Decrypted data. Shared by all streams: its content is consumed before the next await.
_chunk = bytearray(CHUNK_SIZE)


class TlsStream(Stream):
    """The server's side of TLS; call `handshake` first."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext) -> None:
        super().__init__(sock)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._sending = asyncio.Lock()
        self._has_ended = False

    async def handshake(self) -> None:
        """Perform the TLS handshake.

        Raises ssl.SSLError if it fails, and ConnectionError if the client disconnects.
        """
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
                # `unwrap` also looks for the client's close, and any data before that would be a fatal error.
                unread = self._incoming.read()
                try:
                    self._tls.unwrap()  # closes only our direction
                finally:
                    if unread:
                        self._incoming.write(unread)
                    await self._flush()
            await super().end()


def make_context(certificate: str, key: str, ca: str | None) -> ssl.SSLContext:
    """Build the server's TLS context from its certificate files.

    Raises UsageError with the name of an unusable file.

    ca: if set, clients need a certificate signed by this authority.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        context.load_cert_chain(certificate, key)
    except OSError as error:
        raise UsageError(
            f"cannot use certificate {certificate} with key {key}: {_file_error(error)}",
            hint="Specify a pair of PEM files with --tlscert and --tlskey.",
        ) from None
    if ca is not None:
        try:
            context.load_verify_locations(ca)
        except OSError as error:
            raise UsageError(
                f"cannot use the certificates of {ca}: {_file_error(error)}",
                hint="Specify a PEM file with --tlscacert.",
            ) from None
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def _file_error(error: OSError) -> str:
    if isinstance(error, ssl.SSLError):
        return error.reason or "not a PEM file"
    return error.strerror or str(error)
