"""One HTTP/1 connection of Docker to a driver's socket.

Docker only sends POST requests, one at a time. aiohttp would cost the plugin 8 MB and 0.15 s at each start.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from http import HTTPStatus
from typing import Final, NamedTuple

from weave_cli.net.http1 import BodyParser, MalformedMessageError, RequestHead, find_end, parse_request

_MAX_HEAD_SIZE: Final = 1 << 16
#: Docker sends all published and exposed ports of a container: 16 MB for the whole port range.
_MAX_BODY_SIZE: Final = 1 << 26
_READ_SIZE: Final = 1 << 16
_DISCARD_LIMIT_S: Final = 10.0


class Reply(NamedTuple):
    status: HTTPStatus
    text: str
    content_type: str = "text/plain; charset=utf-8"


class HttpConnection:
    """Its methods raise OSError if the connection breaks, and EOFError if the client has closed it."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._buffer = b""
        self._head: RequestHead | None = None
        """Of the request that is next to be answered, once all of it has been read."""

    async def wait_for_request(self) -> None:
        """Wait for the first byte of a request. Empty lines may precede it (RFC 9112, section 2.2)."""
        self._head = None
        while not (start := self._buffer.lstrip(b"\r\n")):
            self._buffer = await self._receive()
        self._buffer = start

    async def read_request(self) -> tuple[RequestHead, bytearray]:
        """Return the head and the body. Raises MalformedMessageError."""
        head = await self._read_head()
        body = bytearray()
        parser = BodyParser(head.framing, sink=body.extend)
        while max(len(body), head.framing.length or 0) <= _MAX_BODY_SIZE:
            if parser.is_complete:
                self._head = head
                return head, body
            data = self._buffer or await self._receive()
            self._buffer = data[parser.feed(memoryview(data)) :]
        raise MalformedMessageError(f"the body is longer than {_MAX_BODY_SIZE} bytes")

    async def send(self, reply: Reply) -> bool:
        """Send the response, and return whether another request may follow."""
        head = self._head
        keeps_alive = head is not None and head.keeps_alive
        body = reply.text.encode(errors="backslashreplace")
        lines = (
            f"HTTP/1.1 {reply.status.value} {reply.status.phrase}\r\n"
            f"Content-Type: {reply.content_type}\r\n"
            f"Content-Length: {len(body)}\r\n"
            f"Connection: {'keep-alive' if keeps_alive else 'close'}\r\n\r\n"
        )
        self._writer.write(lines.encode() + (b"" if head is not None and head.method == "HEAD" else body))
        await self._writer.drain()
        if head is None:
            await self._discard_input()
        return keeps_alive

    async def _read_head(self) -> RequestHead:
        if not self._buffer[:1].isupper():  # such as a TLS client, which would wait for us
            raise MalformedMessageError(f"not an HTTP request: {self._buffer[:20]!r}")
        searched = 0
        while (end := find_end(self._buffer[:_MAX_HEAD_SIZE], searched)) is None:
            searched = len(self._buffer)
            if searched >= _MAX_HEAD_SIZE:
                raise MalformedMessageError(f"the headers are longer than {_MAX_HEAD_SIZE} bytes")
            self._buffer += await self._receive()
        head, self._buffer = self._buffer[:end], self._buffer[end:]
        return parse_request(head)

    async def _discard_input(self) -> None:
        """Let the client finish sending: after a write error it would not read the response."""
        self._writer.write_eof()
        with suppress(TimeoutError):
            async with asyncio.timeout(_DISCARD_LIMIT_S):
                while await self._reader.read(_READ_SIZE):
                    pass

    async def _receive(self) -> bytes:
        if not (data := await self._reader.read(_READ_SIZE)):
            raise EOFError
        return data
