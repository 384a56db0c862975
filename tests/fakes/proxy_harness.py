"""Runs the real proxy in front of a connection handler that the test supplies in place of Docker."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from weave_cli.net.proxy_listeners import ListenAddress
from weave_cli.proxy.http.connection import ClientTimeouts
from weave_cli.proxy.http.exchange import Rewriter
from weave_cli.proxy.http.listening import open_listener
from weave_cli.proxy.http.server import ProxyServer

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
DockerHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningProxy:
    """A running proxy."""

    place: ListenAddress
    server: ProxyServer

    async def connect(self) -> Streams:
        assert self.place.path is not None
        return await asyncio.open_unix_connection(self.place.path, limit=2**20)

    async def ask(self, data: bytes) -> bytes:
        """Send `data`, and read until the proxy closes the connection."""
        reader, writer = await self.connect()
        writer.write(data)
        response = await reader.read()
        writer.close()
        return response

    async def exchange(self, data: bytes) -> bytes:
        """Send `data`, half-close the connection, and read until the proxy closes it."""
        reader, writer = await self.connect()
        writer.write(data)
        writer.write_eof()
        response = await reader.read()
        writer.close()
        return response


@asynccontextmanager
async def running_proxy(
    directory: Path,
    docker: DockerHandler | None,
    *,
    rewriter: Rewriter | None = None,
    timeouts: ClientTimeouts | None = None,
    tls: ssl.SSLContext | None = None,
    port: int | None = None,
) -> AsyncIterator[RunningProxy]:
    """With `docker=None`, nothing listens on Docker's socket."""
    docker_socket = str(directory / "docker.sock")
    upstream = None if docker is None else await asyncio.start_unix_server(docker, docker_socket, limit=2**20)
    place = (
        ListenAddress(path=str(directory / "weave.sock"))
        if port is None
        else ListenAddress(address="127.0.0.1", port=port)
    )
    server = ProxyServer(
        [open_listener(place, like=docker_socket)],
        docker_socket,
        Rewriter() if rewriter is None else rewriter,
        timeouts=timeouts,
        tls=tls,
    )
    server.start()
    try:
        yield RunningProxy(place=place, server=server)
    finally:
        await server.stop()
        if upstream is not None:
            upstream.close()
