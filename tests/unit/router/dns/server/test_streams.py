"""weaveDNS over TCP, which at exposed addresses shares its event loop with the router's API."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from contextlib import ExitStack, closing
from itertools import repeat
from unittest.mock import Mock

import dns.message

from tests.fakes.until import until
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT
from weave_cli.router.dns.server import streams
from weave_cli.router.dns.server.responses import PreparedResponses, Unanswered
from weave_cli.router.dns.server.streams import StreamService
from weave_cli.router.dns.server.upstream import Upstream

_QUERIES = 100


class _CountingResponder:
    def __init__(self) -> None:
        self.turn = 0
        self.queries_by_turn: Counter[int] = Counter()

    def prepare(self, _query, **_options) -> PreparedResponses:
        self.queries_by_turn[self.turn] += 1
        return PreparedResponses(bodies=repeat(b"response"), size=8)


async def test_a_client_that_sends_many_queries_at_once_does_not_hold_the_loop() -> None:
    responder = _CountingResponder()
    service = StreamService(responder, Upstream(), lambda _: UNKNOWN_CLIENT, lambda _: True)
    listener = socket.create_server(("127.0.0.1", 0))
    async with await service.listen(listener), asyncio.timeout(10):
        with socket.create_connection(listener.getsockname()) as client:
            client.sendall(b"\0\5query" * _QUERIES)
            while responder.queries_by_turn.total() < _QUERIES:
                responder.turn += 1
                await asyncio.sleep(0)
    assert set(responder.queries_by_turn.values()) == {1}


async def test_unanswered_queries_of_one_client_leave_connections_for_another(monkeypatch) -> None:
    async def forward(_query: bytes, sender: str, **_options) -> bytes:
        if sender == "127.0.0.1":
            await is_over.wait()
        return b"response"

    async def send_query(source: str) -> asyncio.StreamReader:
        reader, writer = await asyncio.open_connection(*listener.getsockname(), local_addr=(source, 0))
        connections.enter_context(closing(writer))
        writer.write(dns.message.make_query("example.com.", "A").to_wire(prepend_length=True))
        return reader

    monkeypatch.setattr(streams, "MAX_CONNECTIONS", 8)
    is_over = asyncio.Event()
    upstream = Upstream()
    monkeypatch.setattr(upstream, "forward", forward)
    responder = Mock(**{"prepare.return_value": Unanswered.ASK_UPSTREAM})
    service = StreamService(responder, upstream, lambda _: UNKNOWN_CLIENT, lambda _: True)
    listener = socket.create_server(("127.0.0.1", 0))
    async with await service.listen(listener):
        with ExitStack() as connections:
            connections.callback(is_over.set)
            for _ in range(8):
                await send_query("127.0.0.1")
            await until(lambda: responder.prepare.call_count == 8)
            assert await (await send_query("127.0.0.2")).read(100) == b"\0\x08response"
