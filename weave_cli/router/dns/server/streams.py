"""weaveDNS over TCP: a sequence of queries, each with a two-byte length (docs/protocol/names.md)."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from weave_cli.daemon.descriptors import ACCEPT_BATCH, find_capacity, restore_backlog
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.clients import read_client_ip
from weave_cli.router.dns.server.responses import (
    DnsResponder,
    PreparedResponses,
    Unanswered,
    refuse_recursion,
    server_failure,
)
from weave_cli.router.dns.server.slots import Slots
from weave_cli.router.dns.server.upstream import Upstream, respond_deferred

log = logging.getLogger(__name__)

#: Maximum concurrent connections; a further one evicts the one that has been idle longest.
MAX_CONNECTIONS: Final = 128

_FIRST_QUERY_TIMEOUT_S: Final = 2.0
_IDLE_TIMEOUT_S: Final = 8.0
_WRITE_TIMEOUT_S: Final = 2.0


class StreamService:
    """Serves the TCP clients; runs in one event loop."""

    def __init__(
        self,
        responder: DnsResponder,
        upstream: Upstream,
        find_client: Callable[[Any], Client],
        may_recurse: Callable[[Any], bool],
    ) -> None:
        """Start with no TCP clients.

        `find_client(client)` identifies the client.
        """
        self._find_client = find_client
        self._responder = responder
        self._upstream = upstream
        self._may_recurse = may_recurse
        self._clients: set[asyncio.Task[None]] = set()
        #: Connections that are waiting for a query, oldest first.
        self._idle: dict[asyncio.StreamWriter, None] = {}
        #: Connections that are waiting for a response, and so cannot be evicted.
        self._busy = Slots(partial(find_capacity, MAX_CONNECTIONS))

    async def listen(self, sock: socket.socket) -> asyncio.Server:
        server = await asyncio.start_server(self._accept, sock=sock, backlog=ACCEPT_BATCH)
        restore_backlog(server)
        return server

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one client until it disconnects, times out or is evicted."""
        if len(self._clients) >= find_capacity(MAX_CONNECTIONS) and not self._drop_longest_idle():
            writer.transport.abort()
            return
        client = asyncio.create_task(self._serve(reader, writer))
        self._clients.add(client)
        client.add_done_callback(self._clients.discard)
        # Not in the task, which may be cancelled before it starts.
        client.add_done_callback(lambda _: writer.transport.abort())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await self._respond_to_all(reader, writer)
        except (OSError, EOFError) as error:  # TimeoutError is an OSError; a closed connection is an EOFError
            log.debug("TCP client disconnected: %r", error)
        except Exception:
            log.exception("weaveDNS failed on a TCP query")
        finally:
            self._idle.pop(writer, None)

    async def _respond_to_all(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        timeout_s = _FIRST_QUERY_TIMEOUT_S
        while True:
            self._idle[writer] = None
            async with asyncio.timeout(timeout_s):
                length = int.from_bytes(await reader.readexactly(2), "big")
                query = await reader.readexactly(length)
            self._idle.pop(writer, None)
            if response := await self._respond(query, writer.get_extra_info("peername")):
                writer.write(len(response).to_bytes(2, "big") + response)
                async with asyncio.timeout(_WRITE_TIMEOUT_S):
                    await writer.drain()
            timeout_s = _IDLE_TIMEOUT_S
            # Nothing above yields while queries are buffered, and the router's API may share this loop.
            await asyncio.sleep(0)

    async def _respond(self, query: bytes, client: Any) -> bytes | None:
        find_client = partial(self._find_client, client)
        prepare = partial(self._responder.prepare, query, over_udp=False, find_client=find_client)
        match prepared := prepare():
            case Unanswered.IGNORE:
                return None
            case Unanswered.ASK_UPSTREAM | Unanswered.WAIT:
                if not self._may_recurse(client):
                    return refuse_recursion(query, prepared)
                if not self._busy.take(sender := read_client_ip(client)):
                    return server_failure(query)
                try:
                    if not self._upstream.reserve(prepared, sender):
                        return server_failure(query)
                    return await respond_deferred(
                        query, prepared, prepare, self._upstream, sender, over_tcp=True
                    )
                finally:
                    self._busy.release(sender)
            case PreparedResponses():
                return query[:2] + next(prepared.bodies)

    def _drop_longest_idle(self) -> bool:
        """Evict the longest idle connection; False if all are busy."""
        for writer in self._idle:
            del self._idle[writer]
            writer.transport.abort()
            return True
        return False
