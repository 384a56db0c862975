"""Forwards queries for names outside the mesh to upstream servers (docs/protocol/names.md).

Docker's embedded DNS times out after 4 s, and musl after 5 s in total. So every server is queried early
enough to respond within that time: the next one as soon as a server fails or is slow, while the slow one may
still respond.
"""

from __future__ import annotations

import asyncio
import logging
import random
import secrets
import socket
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Any, Final, Protocol

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import describe_error
from weave_cli.daemon.descriptors import find_capacity
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.netlink.ip_sockets import family_of, make_socket_address
from weave_cli.router.dns.server.loops import LoopGuard
from weave_cli.router.dns.server.queries import is_response_to, query_without_edns, remove_cookie
from weave_cli.router.dns.server.responses import (
    PreparedResponses,
    Unanswered,
    adapt_response,
    deny_name,
    is_server_failure,
    may_deny_alias,
    server_failure,
)
from weave_cli.router.dns.server.slots import Slots
from weave_cli.router.dns.server.upstream_order import UpstreamOrder, is_final

log = logging.getLogger(__name__)


#: Maximum pending queries. Further ones fail immediately, so that a dead upstream server cannot cause
#: unbounded socket use. Docker's resolver forwards 1,024 for each container, and queues the rest.
MAX_PENDING: Final = 4096
#: Maximum pending queries of a client for which one has just gone unanswered. Retransmitting thousands to a
#: dead server takes so much time that queries for our own names are lost.
MAX_PENDING_WHILE_FAILING: Final = 192
#: Maximum queries that wait for our own names. They have no socket, and are counted separately, so that a
#: dead upstream server does not fail the first queries of a new container.
_MAX_WAITING: Final = 256
#: Maximum exchanges with slow servers that continue after another server has responded.
_MAX_LATE: Final = 256

#: Seconds within which the client gets a response, even if it is SERVFAIL.
RESPONSE_TIMEOUT_S: Final = 3.6
#: Maximum wait for one server before the next is also queried.
_NEXT_AFTER_S: Final = 1.5
#: Retransmission interval for UDP, until the deadline.
_REPEAT_AFTER_S: Final = 1.2
#: Maximum wait for the probes that find loops. With RESPONSE_TIMEOUT_S, it stays below Docker's timeout.
_LOOP_CHECK_S: Final = 0.3

#: A query that every name server answers quickly: the NS records of the root.
_PROBE_QUERY: Final = bytes.fromhex("0000 0100 0001 0000 0000 0000 00 0002 0001")

_ID_LENGTH: Final = 2
_MAX_DATAGRAM: Final = 65535


class Upstream:
    """Queries the upstream servers in order, and limits the number of pending queries."""

    def __init__(
        self,
        loops: LoopGuard | None = None,
        *,
        port: int = 53,
        response_timeout_s: float = RESPONSE_TIMEOUT_S,
    ) -> None:
        """Create a forwarder to the servers that `loops` chooses; without it, there are none."""
        self._loops = loops or LoopGuard(tuple, tuple, random.Random())
        self._loop_checks: dict[str, asyncio.Task[None]] = {}
        self._port = port
        self._response_timeout_s = response_timeout_s
        #: A query has one socket for each server that it has asked. Three is the usual maximum.
        self._server_count = 3
        self._slots = {
            Unanswered.ASK_UPSTREAM: Slots(
                lambda: find_capacity(MAX_PENDING, descriptors_each=self._server_count)
            ),
            Unanswered.WAIT: Slots(lambda: _MAX_WAITING),
        }
        self._forwarding: Counter[str] = Counter()
        #: Clients stay here until they have no pending query, or get a response.
        self._failing: set[str] = set()
        self._order = UpstreamOrder()
        self._late: set[asyncio.Task[bytes]] = set()
        self._probes = Tasks("weaveDNS failed to probe a name server")
        #: Unresponsive servers that have been logged.
        self._reported: set[str] = set()

    def reserve(self, reason: Unanswered, sender: str) -> bool:
        """Take a slot for forwarding or for waiting, from any thread; False if the sender gets none."""
        is_limited = reason is Unanswered.ASK_UPSTREAM and sender in self._failing
        if is_limited and self._forwarding[sender] >= MAX_PENDING_WHILE_FAILING:
            return False
        return self._slots[reason].take(sender)

    def release(self, reason: Unanswered, sender: str) -> None:
        """Release a slot that was not passed to `forward`."""
        self._slots[reason].release(sender)

    async def forward(self, query: bytes, sender: str, *, over_tcp: bool) -> bytes:
        """Return the first final response, with the query's ID. The caller must have reserved a slot.

        Without a final response, return the error of the first server that sent one, or SERVFAIL.
        """
        running: dict[asyncio.Task[bytes], str] = {}
        response = None
        self._forwarding[sender] += 1
        try:
            if self._loops.recognize_probe(query, sender, read_steady()):
                return deny_name(query)
            await self._check_for_loop(sender)
            started = read_steady()
            servers = self._loops.choose_servers(sender, started)
            response = await self._query_servers(remove_cookie(query), servers, running, over_tcp=over_tcp)
        finally:
            self.release(Unanswered.ASK_UPSTREAM, sender)
            self._record_end(sender, is_answered=response is not None)
            self._keep_listening(running)
        if response is None or is_server_failure(response) or read_steady() - started > _REPEAT_AFTER_S:
            self._loops.suspect(sender)
        if response is None:
            return server_failure(query)
        return adapt_response(response, query, over_udp=not over_tcp)

    def _record_end(self, sender: str, *, is_answered: bool) -> None:
        self._forwarding[sender] -= 1
        if not self._forwarding[sender]:
            del self._forwarding[sender]
        if is_answered or sender not in self._forwarding:
            self._failing.discard(sender)
        else:
            self._failing.add(sender)

    async def _check_for_loop(self, sender: str) -> None:
        if probes := self._loops.take_probes(sender, read_steady()):
            self._loop_checks[sender] = self._probes.start(self._send_loop_probes(sender, probes))
        if check := self._loop_checks.get(sender):
            await asyncio.shield(check)

    async def _send_loop_probes(self, sender: str, probes: Mapping[str, bytes]) -> None:
        exchanges = (self._exchange(server, probe, over_tcp=False) for server, probe in probes.items())
        with suppress(TimeoutError):
            async with asyncio.timeout(_LOOP_CHECK_S):
                await asyncio.gather(*exchanges, return_exceptions=True)
        self._loop_checks.pop(sender, None)

    async def _query_servers(
        self, query: bytes, servers: Sequence[str], running: dict[asyncio.Task[bytes], str], *, over_tcp: bool
    ) -> bytes | None:
        self._server_count = max(len(servers), 1)
        rounds = deque(self._order.plan(servers))
        self._start_probes(servers)
        # Leave time for the last server to respond.
        next_after_s = min(_NEXT_AFTER_S, self._response_timeout_s / (len(rounds) + 0.5))
        deadline = read_steady() + self._response_timeout_s
        failures: dict[str, bytes] = {}
        while rounds or running:
            if failures and all(
                self._order.is_silent(server) for server in (*running.values(), *chain(*rounds))
            ):
                break  # Every working server has responded.
            for server in rounds.popleft() if rounds else ():
                running[asyncio.create_task(self._exchange(server, query, over_tcp=over_tcp))] = server
            remaining_s = deadline - read_steady()
            done, _ = await asyncio.wait(
                running,
                timeout=min(next_after_s, remaining_s) if rounds else remaining_s,
                return_when=asyncio.FIRST_COMPLETED,
            )
            if not done:
                for server in running.values():
                    self._order.was_silent(server, read_steady())
                self._start_probes(servers)
                if not rounds:
                    break
            for task in done:
                server = running.pop(task)
                if (response := _result(task)) is None:
                    continue
                if is_final(response):
                    return response
                failures[server] = response
        return next((failures[server] for server in servers if server in failures), None)

    def _keep_listening(self, running: Iterable[asyncio.Task[bytes]]) -> None:
        """Let abandoned exchanges finish, because a response shows that the server is alive."""
        for task in running:
            if len(self._late) >= find_capacity(_MAX_LATE):
                task.cancel()
            self._late.add(task)
            task.add_done_callback(self._on_late_result)

    def _on_late_result(self, task: asyncio.Task[bytes]) -> None:
        self._late.discard(task)
        _result(task)

    async def _exchange(self, server: str, query: bytes, *, over_tcp: bool) -> bytes:
        """Return one server's response, whatever its rcode; raises OSError or EOFError if there is none."""
        # Use an unpredictable ID, whatever the client chose.
        outgoing = secrets.token_bytes(_ID_LENGTH) + query[_ID_LENGTH:]
        try:
            async with asyncio.timeout(self._response_timeout_s):
                address = _address_of(server, self._port)
                exchange = _exchange_tcp if over_tcp else _exchange_udp
                response = await exchange(address, outgoing)
                if (plain_query := query_without_edns(outgoing, response)) is not None:
                    response = await exchange(address, plain_query)
        except (OSError, EOFError) as error:  # TimeoutError is an OSError
            log.debug("no response from %s: %r", server, error)
            self._order.was_silent(server, read_steady())
            raise
        self._order.responded(server)
        return response

    def _start_probes(self, servers: Sequence[str]) -> None:
        """Probe the unresponsive servers in the background."""
        for server in self._order.probes_due(servers, read_steady()):
            self._probes.start(self._probe(server))

    async def _probe(self, server: str) -> None:
        try:
            await self._exchange(server, _PROBE_QUERY, over_tcp=False)
        except (OSError, EOFError) as error:
            if server not in self._reported:
                self._reported.add(server)
                reason = describe_error(error)
                log.warning("name server %s is not responding (%s); trying others first", server, reason)
            return
        if server in self._reported:
            self._reported.remove(server)
            log.info("name server %s is responding again", server)


async def _exchange_udp(address: tuple[Any, ...], query: bytes) -> bytes:
    """Query from a fresh port, ignoring packets that do not match the query."""
    loop = asyncio.get_running_loop()
    with socket.socket(family_of(address[0]), socket.SOCK_DGRAM) as udp:
        udp.setblocking(False)
        udp.connect(address)
        while True:
            udp.send(query)
            with suppress(TimeoutError):
                async with asyncio.timeout(_REPEAT_AFTER_S):
                    while True:
                        response = await loop.sock_recv(udp, _MAX_DATAGRAM)
                        if is_response_to(response, query):
                            return response


async def _exchange_tcp(address: tuple[Any, ...], query: bytes) -> bytes:
    with socket.socket(family_of(address[0]), socket.SOCK_STREAM) as tcp:
        tcp.setblocking(False)
        await asyncio.get_running_loop().sock_connect(tcp, address)
        reader, writer = await asyncio.open_connection(sock=tcp)
        try:
            writer.write(len(query).to_bytes(2, "big") + query)
            length = int.from_bytes(await reader.readexactly(2), "big")
            response = await reader.readexactly(length)
        finally:
            writer.transport.abort()
    if not is_response_to(response, query):
        raise EOFError("response does not match the query")
    return response


def _result(task: asyncio.Task[bytes]) -> bytes | None:
    """The response of a finished exchange; None if it failed."""
    if task.cancelled() or isinstance(task.exception(), OSError | EOFError):
        return None
    return task.result()


def _address_of(server: str, port: int) -> tuple[Any, ...]:
    """The socket address of a server, with the scope ID for `fe80::1%eth0`. Raises OSError."""
    address, _, scope = server.partition("%")
    return (address, port, 0, int(scope)) if scope.isdigit() else make_socket_address(server, port)


#: How long a query waits for names after a restart. Docker's embedded DNS times out after 4 s.
_NAMES_WAIT_S: Final = 3.0
_NAMES_POLL_S: Final = 0.05


class Prepare(Protocol):
    """`DnsResponder.prepare` for one query."""

    def __call__(self, *, is_denied: bool = False) -> PreparedResponses | Unanswered: ...


async def respond_deferred(
    query: bytes,
    reason: Unanswered,
    prepare: Prepare,
    upstream: Upstream,
    sender: str,
    *,
    over_tcp: bool,
) -> bytes | None:
    """Answer from upstream, or from our names once they have arrived.

    The caller must have reserved a slot of `upstream` for `reason`. `prepare` tries our names again.
    """
    if reason is Unanswered.ASK_UPSTREAM:
        return await _forward(query, prepare, upstream, sender, over_tcp=over_tcp)
    try:
        prepared = await _wait_for_names(prepare)
    finally:
        upstream.release(reason, sender)
    match prepared:
        case Unanswered.ASK_UPSTREAM:
            if not upstream.reserve(prepared, sender):
                return server_failure(query)
            return await _forward(query, prepare, upstream, sender, over_tcp=over_tcp)
        case Unanswered.WAIT:
            return server_failure(query)
        case Unanswered.IGNORE:
            return None
    return query[:2] + next(prepared.bodies)


async def _forward(
    query: bytes, prepare: Prepare, upstream: Upstream, sender: str, *, over_tcp: bool
) -> bytes:
    """Forward a query, but never deny an alias: NXDOMAIN would also stand for its addresses (RFC 8020)."""
    response = await upstream.forward(query, sender, over_tcp=over_tcp)
    if not may_deny_alias(response, query):
        return response
    prepared = prepare(is_denied=True)
    if prepared is Unanswered.WAIT and upstream.reserve(Unanswered.WAIT, sender):
        try:
            prepared = await _wait_for_names(partial(prepare, is_denied=True))
        finally:
            upstream.release(Unanswered.WAIT, sender)
    return query[:2] + next(prepared.bodies) if isinstance(prepared, PreparedResponses) else response


async def _wait_for_names(
    prepare: Callable[[], PreparedResponses | Unanswered],
) -> PreparedResponses | Unanswered:
    deadline = read_steady() + _NAMES_WAIT_S
    while (prepared := prepare()) is Unanswered.WAIT:
        if read_steady() >= deadline:
            break
        await asyncio.sleep(_NAMES_POLL_S)
    return prepared
