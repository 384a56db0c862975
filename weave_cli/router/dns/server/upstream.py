"""Asks other servers for names outside the mesh (docs/protocol/names.md). Knows no name of ours.

Docker's own DNS, which asks for many containers, gives up after 4 s, and musl after 5 s in all. So every
server gets the question in time for an answer within that: the next one as soon as a server fails or is late,
while the late one is still listened to.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import chain
from typing import Final

from weave_cli.base.errors import describe_error
from weave_cli.router.dns.server.answers import complete_answer, server_failure
from weave_cli.router.dns.server.queries import is_response_to, simplify_query
from weave_cli.router.dns.server.upstream_order import UpstreamOrder, is_final

log = logging.getLogger(__name__)

#: Questions that may wait for an answer at once; more fail at once, so that clients of a dead upstream server
#: cannot pile up sockets without end.
LIMIT: Final = 256
#: Late servers that are listened to after another one has answered, and tests.
_MAX_LATE: Final = 256

#: Seconds until the client has an answer, if only that there is none.
ANSWER_WITHIN_S: Final = 3.6
#: The longest wait for one server before the next is asked, too.
_NEXT_AFTER_S: Final = 1.5
#: A packet may get lost: the question is sent again, as often as there is time.
_REPEAT_AFTER_S: Final = 1.2

#: What every name server answers at once: who serves the root.
_TEST_QUERY: Final = bytes.fromhex("0000 0100 0001 0000 0000 0000 00 0002 0001")

_ID_LENGTH: Final = 2
_LONGEST_DATAGRAM: Final = 65535


class Upstream:
    """The servers in order, and how many questions are on their way to them."""

    def __init__(
        self,
        servers: Callable[[], Sequence[str]],
        *,
        port: int = 53,
        answer_within_s: float = ANSWER_WITHIN_S,
        limit: int = LIMIT,
    ) -> None:
        self._servers = servers
        self._port = port
        self._answer_within_s = answer_within_s
        self._slots = threading.BoundedSemaphore(limit)
        self._order = UpstreamOrder()
        self._late: set[asyncio.Task[bytes]] = set()
        self._tests: set[asyncio.Task[None]] = set()
        #: Silent servers that the log has named.
        self._told: set[str] = set()

    def reserve(self) -> bool:
        """Take one of the slots, from any thread; False when all are taken. `ask` gives it back."""
        return self._slots.acquire(blocking=False)

    def give_back(self) -> None:
        """Give a slot back that is not used after all."""
        self._slots.release()

    async def ask(self, query: bytes, *, over_tcp: bool) -> bytes:
        """The first final answer, with the id of the query; a slot must have been reserved.

        If there is none: what the first server said that refused or failed, or SERVFAIL.
        """
        running: dict[asyncio.Task[bytes], str] = {}
        try:
            answer = await self._ask_all(query, running, over_tcp=over_tcp)
        finally:
            self.give_back()
            self._await_late(running)
        if answer is None:
            return server_failure(query)
        return complete_answer(query[:_ID_LENGTH] + answer[_ID_LENGTH:], query, is_limited=not over_tcp)

    async def _ask_all(
        self, query: bytes, running: dict[asyncio.Task[bytes], str], *, over_tcp: bool
    ) -> bytes | None:
        servers = self._servers()
        plan = self._order.plan(servers)
        self._test(servers)
        turns = deque([(server,) for server in plan.in_turn] + ([plan.silent] if plan.silent else []))
        # The last one needs time to answer, too.
        next_after_s = min(_NEXT_AFTER_S, self._answer_within_s / (len(turns) + 0.5))
        deadline = time.monotonic() + self._answer_within_s
        refusals: dict[str, bytes] = {}
        while turns or running:
            if refusals and all(self._order.is_silent(one) for one in (*running.values(), *chain(*turns))):
                break  # Whoever works has spoken.
            for server in turns.popleft() if turns else ():
                running[asyncio.create_task(self._exchange(server, query, over_tcp=over_tcp))] = server
            left_s = deadline - time.monotonic()
            done, _ = await asyncio.wait(
                running,
                timeout=min(next_after_s, left_s) if turns else left_s,
                return_when=asyncio.FIRST_COMPLETED,
            )
            if not done:
                for server in running.values():
                    self._order.was_silent(server, time.monotonic())
                self._test(servers)
                if not turns:
                    break
            for task in done:
                server = running.pop(task)
                if (answer := _result(task)) is None:
                    continue
                if is_final(answer):
                    return answer
                refusals[server] = answer
        return next((refusals[server] for server in servers if server in refusals), None)

    def _await_late(self, running: Iterable[asyncio.Task[bytes]]) -> None:
        """Nobody waits for these any more; but that a server answers is worth knowing."""
        for task in running:
            if len(self._late) >= _MAX_LATE:
                task.cancel()
            self._late.add(task)
            task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[bytes]) -> None:
        self._late.discard(task)
        _result(task)

    async def _exchange(self, server: str, query: bytes, *, over_tcp: bool) -> bytes:
        """One server's answer, whatever it says; raises OSError or EOFError when there is none."""
        # An id that nobody can guess, whatever the client chose.
        asked = secrets.token_bytes(_ID_LENGTH) + query[_ID_LENGTH:]
        try:
            async with asyncio.timeout(self._answer_within_s):
                address = _address_of(server, self._port)
                exchange = _exchange_tcp if over_tcp else _exchange_udp
                answer = await exchange(address, asked)
                if (simpler := simplify_query(asked, answer)) is not None:
                    answer = await exchange(address, simpler)
        except (OSError, EOFError) as error:  # TimeoutError is an OSError
            log.debug("no answer from %s: %r", server, error)
            self._order.was_silent(server, time.monotonic())
            raise
        self._order.answered(server)
        return answer

    def _test(self, servers: Sequence[str]) -> None:
        """See whether silent servers answer, while the others are asked."""
        for server in self._order.tests_due(servers, time.monotonic()):
            task = asyncio.create_task(self._test_one(server))
            self._tests.add(task)
            task.add_done_callback(self._tests.discard)

    async def _test_one(self, server: str) -> None:
        try:
            await self._exchange(server, _TEST_QUERY, over_tcp=False)
        except (OSError, EOFError) as error:
            if server not in self._told:
                self._told.add(server)
                reason = describe_error(error)
                log.warning("name server %s does not answer (%s); others are asked first", server, reason)
            return
        if server in self._told:
            self._told.remove(server)
            log.info("name server %s answers again", server)


async def _exchange_udp(address: tuple[str | int, ...], query: bytes) -> bytes:
    """Ask from a port of its own; what is no answer to the query, or a forged one, is waited out."""
    loop = asyncio.get_running_loop()
    with socket.socket(_family_of(address), socket.SOCK_DGRAM) as udp:
        udp.setblocking(False)
        udp.connect(address)
        while True:
            udp.send(query)
            with suppress(TimeoutError):
                async with asyncio.timeout(_REPEAT_AFTER_S):
                    while True:
                        answer = await loop.sock_recv(udp, _LONGEST_DATAGRAM)
                        if is_response_to(answer, query):
                            return answer


async def _exchange_tcp(address: tuple[str | int, ...], query: bytes) -> bytes:
    with socket.socket(_family_of(address), socket.SOCK_STREAM) as tcp:
        tcp.setblocking(False)
        await asyncio.get_running_loop().sock_connect(tcp, address)
        reader, writer = await asyncio.open_connection(sock=tcp)
        try:
            writer.write(len(query).to_bytes(2, "big") + query)
            length = int.from_bytes(await reader.readexactly(2), "big")
            answer = await reader.readexactly(length)
        finally:
            writer.transport.abort()
    if not is_response_to(answer, query):
        raise EOFError("answer to another query")
    return answer


def _result(task: asyncio.Task[bytes]) -> bytes | None:
    """What an exchange that has ended brought."""
    if task.cancelled() or isinstance(task.exception(), OSError | EOFError):
        return None
    return task.result()


def _address_of(server: str, port: int) -> tuple[str | int, ...]:
    """The socket's address of a server; `fe80::1%eth0` is one behind that interface. Raises OSError."""
    address, _, scope = server.partition("%")
    if ":" not in address:
        return (address, port)
    return (
        address,
        port,
        0,
        0 if not scope else int(scope) if scope.isdigit() else socket.if_nametoindex(scope),
    )


def _family_of(address: tuple[str | int, ...]) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in str(address[0]) else socket.AF_INET
