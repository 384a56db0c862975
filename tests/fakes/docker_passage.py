"""A proxy on a socket of its own before a Docker that says what a test lets it say."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from weave_cli.net.proxy_listeners import Place
from weave_cli.proxy.http.connection import ClientTimeouts
from weave_cli.proxy.http.exchange import Rewriter
from weave_cli.proxy.http.listening import open_listener
from weave_cli.proxy.http.server import ProxyServer

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Docker = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Passage:
    """A running proxy."""

    place: Place
    server: ProxyServer

    async def connect(self) -> Streams:
        assert self.place.path is not None
        return await asyncio.open_unix_connection(self.place.path, limit=2**20)

    async def ask(self, data: bytes) -> bytes:
        """All that comes back for these bytes until the other side ends."""
        reader, writer = await self.connect()
        writer.write(data)
        answer = await reader.read()
        writer.close()
        return answer

    async def exchange(self, data: bytes) -> bytes:
        """All that comes back for these bytes, behind which this side ends."""
        reader, writer = await self.connect()
        writer.write(data)
        writer.write_eof()
        answer = await reader.read()
        writer.close()
        return answer


@asynccontextmanager
async def passage(
    directory: Path,
    docker: Docker | None,
    *,
    rewriter: Rewriter | None = None,
    timeouts: ClientTimeouts | None = None,
    tls: ssl.SSLContext | None = None,
    port: int | None = None,
) -> AsyncIterator[Passage]:
    """`docker` None: nobody listens there."""
    behind = str(directory / "docker.sock")
    listening = None if docker is None else await asyncio.start_unix_server(docker, behind, limit=2**20)
    place = (
        Place(path=str(directory / "weave.sock")) if port is None else Place(address="127.0.0.1", port=port)
    )
    server = ProxyServer(
        [open_listener(place, like=behind)],
        behind,
        Rewriter() if rewriter is None else rewriter,
        timeouts=timeouts,
        tls=tls,
    )
    server.start()
    try:
        yield Passage(place=place, server=server)
    finally:
        await server.stop()
        if listening is not None:
            listening.close()
