"""Limits TCP connections to the HTTP API: any local user can open them, and must not lock others out."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Callable
from typing import Final

from weave_cli.daemon.descriptors import find_capacity
from weave_cli.router.http.access import find_user

MAX_CONNECTIONS: Final = 512
#: Time limit for receiving the headers of the first request.
_HEADER_TIMEOUT_S: Final = 10.0
#: aiohttp rejects longer headers.
_MAX_HEADER_BYTES: Final = 16384
_HEADER_END = re.compile(rb"\r?\n\r?\n")


class ConnectionLimit:
    """Above the limit, closes the oldest connection of the client that has the most."""

    def __init__(self) -> None:
        self._clients: dict[asyncio.Transport, str | None] = {}
        """Oldest first. A client is looked up only when the limit is reached."""

    def add(self, transport: asyncio.Transport) -> None:
        self._clients = {
            connection: client for connection, client in self._clients.items() if _is_open(connection)
        }
        self._clients[transport] = None
        if len(self._clients) <= find_capacity(MAX_CONNECTIONS):
            return
        self._clients = {
            connection: client or identify_client(connection) for connection, client in self._clients.items()
        }
        ((busiest, _),) = Counter(self._clients.values()).most_common(1)
        next(connection for connection, client in self._clients.items() if client == busiest).abort()

    def close_all(self) -> None:
        for transport in self._clients:
            transport.close()


def _is_open(transport: asyncio.Transport) -> bool:
    """Whether a connection still occupies a socket.

    A closing connection stays open until its client has read the response.
    """
    return not transport.is_closing() or transport.get_write_buffer_size() > 0


def identify_client(transport: asyncio.Transport) -> str:
    """Return the local user, or the address of a remote host."""
    user = find_user(transport)
    return f"user {user}" if user is not None else str((transport.get_extra_info("peername") or "?")[0])


class PendingConnection(asyncio.Protocol):
    """Holds a connection until its first request's headers arrive, for which aiohttp has no timeout."""

    def __init__(self, make_handler: Callable[[], asyncio.Protocol], limit: ConnectionLimit) -> None:
        """Prepare to buffer a new connection's first request.

        make_handler: creates the protocol that takes over the connection.
        """
        self._make_handler = make_handler
        self._limit = limit
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._timer = asyncio.get_running_loop().call_later(_HEADER_TIMEOUT_S, transport.close)
        self._limit.add(transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if (
            not self._received[:1].isupper()  # not HTTP: aiohttp sends the error
            or len(self._received) > _MAX_HEADER_BYTES
            or _HEADER_END.search(self._received)
        ):
            self._timer.cancel()
            handler = self._make_handler()
            self._transport.set_protocol(handler)
            handler.connection_made(self._transport)
            handler.data_received(self._received)

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
