"""Copies bytes from one stream to another, as fast as the receiver accepts them."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from weave_cli.proxy.http.http1 import BodyParser, MalformedMessageError, find_end
from weave_cli.proxy.http.streams import Stream

#: Let other connections run after this many chunks without a pause.
_CHUNKS_PER_YIELD: Final = 8
#: Keeps an endless input from using a whole core while it is discarded.
_DISCARD_PAUSE_S: Final = 0.002


class BufferedReader:
    """Reads from a stream, and keeps what was received but not yet consumed."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.buffer = bytearray()
        self.has_ended = False
        self.copying_ended = asyncio.Event()

    async def fill(self) -> bool:
        """Receive more into the buffer; returns False at the end of the stream."""
        while not self.has_ended:
            received = self.stream.receive()
            if received is None:
                await self.stream.readable()
            elif received:
                self.buffer += received
                return True
            else:
                self.has_ended = True
        return False

    async def read_head(self, limit: int) -> bytes | None:
        """Read up to the empty line; returns None at the end of the stream. Raises MalformedMessageError."""
        start = 0
        while (end := find_end(self.buffer, start)) is None:
            start = len(self.buffer)
            if start > limit:
                raise MalformedMessageError(f"message head is larger than {limit} bytes")
            if not await self.fill():
                if not self.buffer:
                    return None
                raise MalformedMessageError("message head is truncated")
        head = bytes(self.buffer[:end])
        del self.buffer[:end]
        return head

    async def drain(self, parser: BodyParser) -> bool:
        """Read the rest of a body; returns False if the stream ends before it."""
        while not parser.is_complete:
            if self.buffer:
                with memoryview(bytes(self.buffer)) as view:
                    consumed = parser.feed(view)
                del self.buffer[:consumed]
            elif not await self.fill():
                return False
        return True

    async def read_body(self, parser: BodyParser, limit: int) -> bytearray:
        """Read a body, chunk lines included, up to the end of the stream or a little above limit."""
        data = bytearray()
        while not parser.is_complete and len(data) <= limit:
            if self.buffer:
                with memoryview(bytes(self.buffer)) as view:
                    consumed = parser.feed(view)
                    data += view[:consumed]
                del self.buffer[:consumed]
            elif not await self.fill():
                break
        return data


async def copy(reader: BufferedReader, target: Stream, parser: BodyParser | None = None) -> bool:
    """Copy one body, or without a parser everything; returns False if the stream ends before the body.

    Bytes after the body stay in the reader. Raises MalformedMessageError, and OSError if a connection breaks.
    """
    chunks = 0
    while parser is None or not parser.is_complete:
        if reader.buffer:
            data = memoryview(bytes(reader.buffer))
            reader.buffer.clear()
        elif reader.has_ended:
            return parser is None
        else:
            received = reader.stream.receive()
            if received is None:
                await reader.stream.readable()
                chunks = 0
                continue
            if not received:
                reader.has_ended = True
                continue
            data = received
        consumed = len(data) if parser is None else parser.feed(data)
        if consumed < len(data):
            reader.buffer[:0] = data[consumed:]
        # Usually everything is sent at once; only the rest is copied.
        if (sent := target.send_now(data[:consumed])) < consumed:
            await target.send(bytes(data[sent:consumed]))
        chunks += 1
        if chunks % _CHUNKS_PER_YIELD == 0:
            await asyncio.sleep(0)
    return True


async def copy_input(client: BufferedReader, docker: BufferedReader) -> None:
    """Copy a client's raw stream until it ends or either connection breaks."""
    with suppress(OSError):
        await copy(client, docker.stream)
    await end_input(client, docker)


async def end_input(client: BufferedReader, docker: BufferedReader) -> None:
    """Half-close Docker's connection, and discard what the client still sends.

    A client that is blocked in a write may never read Docker's last output.
    """
    await docker.stream.end()
    client.copying_ended.set()
    with suppress(OSError):
        while await client.fill():
            client.buffer.clear()
            await asyncio.sleep(_DISCARD_PAUSE_S)


async def copy_output(docker: BufferedReader, client: BufferedReader) -> None:
    """Copy Docker's raw stream, and then wait for `end_input`, unless a connection has broken.

    The input could then wait forever: Docker accepts no more while the container's output is not read.
    """
    with suppress(OSError):
        await copy(docker, client.stream)
        await client.stream.end()
        await client.copying_ended.wait()
