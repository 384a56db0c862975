"""TCP connections to the HTTP API. Any user of the host can open them, and must not keep others out."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Callable
from typing import Final

from weave_cli.router.http.access import find_user

MAX_CONNECTIONS: Final = 512
#: Seconds for the whole head to come.
_HEAD_S: Final = 10.0
#: aiohttp refuses longer ones.
_LONGEST_HEAD: Final = 16384
_HEAD_END = re.compile(rb"\r?\n\r?\n")


class ConnectionLimit:
    """When there are too many connections, the client that has most of them loses its oldest."""

    def __init__(self) -> None:
        self._clients: dict[asyncio.Transport, str | None] = {}
        """Oldest first. A client is looked up only when the limit is reached."""

    def add(self, transport: asyncio.Transport) -> None:
        self._clients = {one: client for one, client in self._clients.items() if _is_open(one)}
        self._clients[transport] = None
        if len(self._clients) <= MAX_CONNECTIONS:
            return
        self._clients = {one: client or _identify(one) for one, client in self._clients.items()}
        ((busiest, _),) = Counter(self._clients.values()).most_common(1)
        next(one for one, client in self._clients.items() if client == busiest).abort()

    def close_all(self) -> None:
        for transport in self._clients:
            transport.close()


def _is_open(transport: asyncio.Transport) -> bool:
    """One that we closed stays open for as long as its client does not read the answer."""
    return not transport.is_closing() or transport.get_write_buffer_size() > 0


def _identify(transport: asyncio.Transport) -> str:
    """A user of this host, or the address of another host."""
    user = find_user(transport)
    return f"user {user}" if user is not None else str((transport.get_extra_info("peername") or "?")[0])


class PendingConnection(asyncio.Protocol):
    """A connection until the head of its first request has come, for which aiohttp has no time limit."""

    def __init__(self, make_handler: Callable[[], asyncio.Protocol], limit: ConnectionLimit) -> None:
        """make_handler: for the connection once a request has come."""
        self._make_handler = make_handler
        self._limit = limit
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._timer = asyncio.get_running_loop().call_later(_HEAD_S, transport.close)
        self._limit.add(transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if (
            not self._received[:1].isupper()  # no request: aiohttp says so
            or len(self._received) > _LONGEST_HEAD
            or _HEAD_END.search(self._received)
        ):
            self._timer.cancel()
            handler = self._make_handler()
            self._transport.set_protocol(handler)
            handler.connection_made(self._transport)
            handler.data_received(self._received)

    def connection_lost(self, problem: Exception | None) -> None:
        self._timer.cancel()
