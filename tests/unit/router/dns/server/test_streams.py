"""weaveDNS over TCP, which at exposed addresses shares its event loop with the router's API."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from itertools import repeat

from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT
from weave_cli.router.dns.server.responses import PreparedResponses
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
