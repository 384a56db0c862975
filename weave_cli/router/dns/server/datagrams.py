"""weaveDNS over UDP: one blocking thread that serves most responses from a cache.

An asyncio protocol reached a quarter of this loop's rate. Queries that cannot be answered from our names are
handed to another thread, so this one never waits.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from typing import Any, Final, Protocol

from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import (
    DnsResponder,
    NameSource,
    PreparedResponses,
    Unanswered,
    refuse_recursion,
)
from weave_cli.router.dns.server.sockets import DatagramSocket

log = logging.getLogger(__name__)

#: Maximum query size. EDNS options (padding, cookies) can exceed the classic 512 bytes.
_MAX_QUERY: Final = 2048

#: Size of the response cache in bytes; it is cleared when full. Each entry also has a fixed overhead.
CACHE_LIMIT: Final = 16 << 20
_CACHE_ENTRY_OVERHEAD: Final = 400

#: Pause after a receive error, so that a persistent one does not cause a busy loop.
_ERROR_PAUSE_S: Final = 0.2


class VersionedNames(NameSource, Protocol):
    """A NameSource with a change counter."""

    @property
    def generation(self) -> int:
        """A counter that changes whenever the results of `resolve` or `reverse` may have changed."""


class DatagramLoop:
    """Receives and answers queries, and clears its cache when a name changes."""

    def __init__(
        self,
        udp: DatagramSocket,
        names: VersionedNames,
        responder: DnsResponder,
        defer: Callable[[bytes, Any, Unanswered], bytes | None],
        find_client: Callable[[Any], Client],
        may_recurse: Callable[[Any], bool],
    ) -> None:
        """Create the loop for a socket, with an empty cache.

        `defer(query, client, reason)` returns a response, or None if it will be sent later.

        `find_client(client)` identifies the client.
        """
        self._udp = udp
        self._names = names
        self._responder = responder
        self._defer = defer
        self._may_recurse = may_recurse
        self._stopping = threading.Event()
        self._find_client = find_client
        self._cache: dict[bytes, Iterator[bytes]] = {}
        #: Responses that depend on the client: by question, then by client.
        self._cache_by_client: dict[bytes, dict[Client, Iterator[bytes]]] = {}
        self.cached_bytes = 0

    def stop(self) -> None:
        """Make `run` return at the next packet or error; the caller then closes the socket."""
        self._stopping.set()

    def run(self) -> None:
        while not self._stopping.is_set():
            try:
                self._serve()
            except OSError as error:
                if not self._stopping.is_set():
                    log.warning("weaveDNS cannot receive: %s", error)
                    self._stopping.wait(_ERROR_PAUSE_S)
            except Exception:
                # A bug. The packet that triggered it is dropped, and the server must keep running.
                log.exception("weaveDNS failed on a query")

    def _serve(self) -> None:
        receive = self._udp.recvfrom
        send = self._udp.sendto
        find = self._cache.get
        find_by_client = self._cache_by_client.get
        names = self._names
        find_client = self._find_client
        generation: int | None = None
        while True:
            packet, client = receive(_MAX_QUERY)
            if names.generation != generation:
                # Read before any lookup, so that a later change is noticed with the next packet.
                # While names are incomplete, results change without notice, so each packet clears the cache.
                generation = names.generation if self._responder.is_complete() else None
                self._clear_cache()
            bodies = find(question := packet[2:])
            if bodies is None and (by_client := find_by_client(question)) is not None:
                bodies = by_client.get(find_client(client))
            try:
                if bodies is not None:
                    send(packet[:2] + next(bodies), client)
                elif response := self._respond(packet, client):
                    send(response, client)
                elif self._stopping.is_set():
                    return
            except OSError as error:
                log.debug("cannot respond to %s: %s", client, error)

    def _respond(self, packet: bytes, client: Any) -> bytes | None:
        """Handle a query that missed the cache; None if there is nothing to send now."""
        prepared = self._responder.prepare(
            packet, over_udp=True, find_client=lambda: self._find_client(client)
        )
        match prepared:
            case Unanswered.IGNORE:
                return None
            case Unanswered.ASK_UPSTREAM | Unanswered.WAIT:
                if not self._may_recurse(client):
                    return refuse_recursion(packet, prepared)
                return self._defer(packet, client, prepared)
            case PreparedResponses():
                self._add_to_cache(packet[2:], prepared)
                return packet[:2] + next(prepared.bodies)

    def _add_to_cache(self, question: bytes, prepared: PreparedResponses) -> None:
        cost = len(question) + prepared.size + _CACHE_ENTRY_OVERHEAD
        if self.cached_bytes + cost > CACHE_LIMIT:
            self._clear_cache()
        if cost <= CACHE_LIMIT:
            if prepared.client is None:
                self._cache[question] = prepared.bodies
            else:
                self._cache_by_client.setdefault(question, {})[prepared.client] = prepared.bodies
            self.cached_bytes += cost

    def _clear_cache(self) -> None:
        self._cache.clear()
        self._cache_by_client.clear()
        self.cached_bytes = 0
