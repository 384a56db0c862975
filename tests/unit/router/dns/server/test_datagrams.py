"""The UDP loop on a scripted socket: caching, and errors that must not stop it."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Any

import dns.message

from tests.fakes.names import FakeNames
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client, Question, Resolution
from weave_cli.router.dns.server.datagrams import CACHE_LIMIT, DatagramLoop
from weave_cli.router.dns.server.responses import DnsResponder


class CountingNames(FakeNames):
    """Names that count their lookups."""

    lookups = 0

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        self.lookups += 1
        addresses = super().resolve(question, find_client).addresses
        if addresses is None or len(addresses) < 2:
            return Resolution(addresses)
        client = find_client()
        near = [address for address in addresses if any(address in s.network for s in client.subnets)]
        return Resolution(near or addresses, client)


class ScriptedSocket:
    """Returns the packets, then calls `at_end` and returns empty ones; records the responses."""

    def __init__(self, packets: Iterable[bytes | Exception]) -> None:
        self._packets = iter(packets)
        self.at_end: Callable[[], None] = lambda: None
        self.responses: list[bytes] = []
        self.broken_clients: set[int] = set()
        self._count = 0

    def recvfrom(self, size: int, /) -> tuple[bytes, Any]:
        packet = next(self._packets, None)
        if packet is None:
            self.at_end()
            return b"", None
        if isinstance(packet, Exception):
            raise packet
        self._count += 1
        return packet[:size], self._count

    def sendto(self, data: bytes, client: Any, /) -> int:
        if client in self.broken_clients:
            raise OSError("unreachable")
        self.responses.append(data)
        return len(data)


def run(
    names: FakeNames,
    udp: ScriptedSocket,
    find_client: Callable[[int], Client] = lambda client: UNKNOWN_CLIENT,
) -> DatagramLoop:
    """Run a loop over all the packets; a query that would go upstream gets the response `upstream`."""
    answerer = DnsResponder(
        names, domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: True
    )
    loop = DatagramLoop(
        udp, names, answerer, lambda query, client, reason: b"upstream", find_client, lambda client: True
    )
    udp.at_end = loop.stop
    loop.run()
    return loop


def query(name: str, payload: int = 0) -> bytes:
    return dns.message.make_query(name, "A", use_edns=0 if payload else None, payload=payload).to_wire()


def test_repeated_query_is_looked_up_once_and_answered_with_each_id() -> None:
    names = CountingNames(addresses={"web.weave.local.": [1]})
    packets = [query("web.weave.local.") for _ in range(5)]
    udp = ScriptedSocket(packets)
    run(names, udp)
    assert [response[:2] for response in udp.responses] == [packet[:2] for packet in packets]
    assert len({response[2:] for response in udp.responses}) == 1
    assert names.lookups == 1


def test_external_queries_are_deferred_every_time() -> None:
    udp = ScriptedSocket([query("example.com.")] * 3)
    run(FakeNames(), udp)
    assert udp.responses == [b"upstream"] * 3


def test_cache_size_is_bounded() -> None:
    names = FakeNames(addresses={f"n{number}.weave.local.": list(range(60)) for number in range(20)})
    udp = ScriptedSocket(query(f"n{n}.weave.local.", size) for n in range(20) for size in range(4000, 4080))
    loop = run(names, udp)
    assert len(udp.responses) == 1600
    assert 0 < loop.cached_bytes <= CACHE_LIMIT < sum(16 * len(response) for response in udp.responses)


def test_send_and_receive_errors_do_not_stop_the_loop() -> None:
    names = FakeNames(addresses={"web.weave.local.": [1]})
    web, other = query("web.weave.local."), query("example.com.")
    udp = ScriptedSocket([web, web, other, OSError("network is down"), web])
    udp.broken_clients = {1, 2, 3}
    run(names, udp)
    assert [response[:2] for response in udp.responses] == [web[:2]]


def test_cached_responses_depend_on_the_client() -> None:
    """Queries 1 and 3 come from one container and query 2 from another; the other clients are unknown."""
    one, two = parse_address("10.32.0.1"), parse_address("10.40.0.1")
    names = CountingNames(addresses={"web.weave.local.": [one, two]})
    first, second = Client((parse_cidr("10.32.0.0/16"),)), Client((parse_cidr("10.40.0.0/16"),))
    clients = {1: first, 2: second, 3: first}
    udp = ScriptedSocket([query("web.weave.local.")] * 5)
    run(names, udp, lambda client: clients.get(client, UNKNOWN_CLIENT))
    addresses = [
        sorted(str(data) for rrset in dns.message.from_wire(response).answer for data in rrset)
        for response in udp.responses
    ]
    both = ["10.32.0.1", "10.40.0.1"]
    assert addresses == [["10.32.0.1"], ["10.40.0.1"], ["10.32.0.1"], both, both]
    assert names.lookups == 3, "one for each client"
