"""weaveDNS on loopback sockets, queried with dnspython."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import pytest

from tests.fakes.dns_upstream import fake_upstream
from tests.fakes.names import FakeNames
from tests.unit.router.dns.server.loopback import (
    TIMEOUT_S,
    addresses,
    ask,
    client,
    connection,
    make_server,
    names,
    serving,
)
from weave_cli.base.errors import HostError
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution
from weave_cli.router.dns.server import streams as dns_streams
from weave_cli.router.dns.server.sockets import open_sockets


@pytest.mark.parametrize("tcp", [False, True])
def test_names_are_answered(tcp: bool) -> None:
    with serving() as server:
        for _ in range(3):
            assert addresses(ask(server, "web.weave.local.", tcp=tcp)) == ["0.0.0.1"]
        assert ask(server, "nope.weave.local.", tcp=tcp).rcode() == dns.rcode.NXDOMAIN
        assert ask(server, "web.", "AAAA", tcp=tcp).rcode() == dns.rcode.NOERROR


def test_large_response_is_truncated_over_udp_and_complete_over_tcp() -> None:
    with serving() as server:
        truncated = ask(server, "many.weave.local.")
        assert truncated.flags & dns.flags.TC and len(addresses(truncated)) == 29
        assert len(addresses(ask(server, "many.weave.local.", tcp=True))) == 60


def test_order_of_cached_responses_varies() -> None:
    with serving(FakeNames(addresses={"few.weave.local.": list(range(10))})) as server:
        orders = {tuple(addresses(ask(server, "few.weave.local."))) for _ in range(10)}
    assert len(orders) > 5 and len({frozenset(order) for order in orders}) == 1


def test_changed_name_invalidates_the_cache() -> None:
    served = names()
    with serving(served) as server:
        assert addresses(ask(server, "web.weave.local.")) == ["0.0.0.1"]
        served.addresses["web.weave.local."] = [2]
        served.generation += 1
        assert addresses(ask(server, "web.weave.local.")) == ["0.0.0.2"]
        del served.addresses["web.weave.local."]
        served.generation += 1
        assert ask(server, "web.weave.local.").rcode() == dns.rcode.NXDOMAIN


@pytest.mark.parametrize("junk", [b"", b"\0", b"\xff" * 11, b"\x80" * 40])
def test_packets_that_are_not_queries_are_ignored(junk: bytes) -> None:
    with serving() as server, client(server) as udp:
        udp.send(junk)
        udp.send(dns.message.make_query("web.weave.local.", "A").to_wire())
        assert dns.message.from_wire(udp.recv(512)).rcode() == dns.rcode.NOERROR


def test_malformed_queries_get_a_format_error() -> None:
    with serving() as server, client(server) as udp:
        udp.send(bytes.fromhex("123401000001000000000000ffff"))
        assert udp.recv(512).hex() == "123481010000000000000000"


def test_padded_query_is_read_completely() -> None:
    padding = dns.edns.GenericOption(dns.edns.OptionType.PADDING, bytes(1100))
    query = dns.message.make_query("web.weave.local.", "A", use_edns=0, options=[padding])
    with serving() as server:
        response = dns.query.udp(query, "127.0.0.1", port=server.port, timeout=TIMEOUT_S)
    assert addresses(response) == ["0.0.0.1"]


def test_bug_drops_one_query_but_does_not_stop_the_server(caplog: pytest.LogCaptureFixture) -> None:
    class Broken(FakeNames):
        def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
            if question.name.startswith("broken"):
                raise RuntimeError("bug")
            return super().resolve(question, find_client)

    with serving(Broken(addresses={"web.weave.local.": [1]})) as server, client(server) as udp:
        udp.send(dns.message.make_query("broken.weave.local.", "A").to_wire())
        assert addresses(ask(server, "web.weave.local.")) == ["0.0.0.1"]
    assert [record.getMessage() for record in caplog.records if record.exc_info] == [
        "weaveDNS failed on a query"
    ]


def test_wildcard_listener_responds_from_the_queried_address(tmp_path: Path) -> None:
    with fake_upstream(address="127.0.0.5") as upstream:
        with serving(
            address="0.0.0.0", upstream=("127.0.0.5",), upstream_port=upstream.port, directory=tmp_path
        ) as server:
            # dnspython rejects responses from another address; this covers cached and forwarded ones.
            for _ in range(2):
                assert addresses(ask(server, "web.weave.local.", at="127.0.0.7")) == ["0.0.0.1"]
            assert ask(server, "example.com.", at="127.0.0.7").rcode() == dns.rcode.REFUSED


def test_one_tcp_connection_serves_many_queries() -> None:
    with serving() as server, connection(server) as tcp:
        query = dns.message.make_query("web.weave.local.", "A").to_wire()
        framed = len(query).to_bytes(2, "big") + query
        tcp.sendall(framed * 3 + framed[:5])
        size = len(framed) + 16  # one A record
        with tcp.makefile("rb") as stream:
            assert len(stream.read(3 * size)) == 3 * size
        tcp.sendall(framed[5:])
        assert len(tcp.recv(4096)) == size


def test_idle_connections_make_room_for_new_ones() -> None:
    with serving() as server, ExitStack() as stack:
        idle = [stack.enter_context(connection(server)) for _ in range(dns_streams.MAX_CONNECTIONS)]
        for _ in range(3):
            assert addresses(ask(server, "web.weave.local.", tcp=True)) == ["0.0.0.1"]
        with pytest.raises(ConnectionResetError):
            if idle[0].recv(1) == b"":
                raise ConnectionResetError
        idle[-1].setblocking(False)
        with pytest.raises(BlockingIOError):
            idle[-1].recv(1)


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
def test_port_in_use_error_names_the_owner_and_leaves_nothing_open(protocol: str) -> None:
    ourselves = f"{Path('/proc/self/comm').read_text().strip()} (pid {os.getpid()})"
    address = "127.0.0.78"  # no other test uses it, so the port is free for the other protocol
    with socket.socket(
        socket.AF_INET, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    ) as taken:
        taken.bind((address, 0))
        if protocol == "tcp":
            taken.listen()
        port = taken.getsockname()[1]
        server = make_server(address, port, names())
        with pytest.raises(HostError) as caught:
            server.start()
        expected = f"cannot serve weaveDNS on {address}:{port}/{protocol}: the port is in use by {ourselves}"
        assert caught.value.message == expected
        assert "--dns-listen-address" in (caught.value.hint or "")
    server.start()
    server.stop()


def test_port_zero_selects_a_port_that_is_free_for_udp_too() -> None:
    address = "127.0.0.77"  # no other test uses it
    with ExitStack() as stack:
        for _ in range(500):
            stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((address, 0))
        for _ in range(500):
            udp, tcp = open_sockets(address, 0)
            with udp, tcp:
                assert udp.getsockname() == tcp.getsockname()


def test_missing_address_is_explained() -> None:
    with pytest.raises(HostError, match=r"192\.0\.2\.77:5353/tcp: this host has no such address"):
        make_server("192.0.2.77", 5353, names()).start()


def test_stop_ends_threads_and_frees_the_port_despite_pending_queries(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    before = threading.active_count()
    caplog.set_level(logging.WARNING)
    with fake_upstream(lambda query: [], address="127.0.0.9") as silent:
        started = threading.active_count()
        with (
            serving(upstream=("127.0.0.9",), upstream_port=silent.port, directory=tmp_path) as server,
            client(server) as udp,
            connection(server) as tcp,
        ):
            udp.send(dns.message.make_query("example.com.", "A").to_wire())
            tcp.sendall(b"\0")
            assert addresses(ask(server, "web.weave.local.")) == ["0.0.0.1"]
            port = server.port
            server.stop()
            assert threading.active_count() == started
            server.stop()
            restarted = make_server("127.0.0.1", port, names())
            restarted.start()
            assert addresses(ask(restarted, "web.weave.local.")) == ["0.0.0.1"]
            restarted.stop()
    assert threading.active_count() == before
    assert caplog.records == []


def test_stop_closes_connections_that_are_being_accepted() -> None:
    """Accepting takes several iterations of the event loop, and the stop may come between any two."""
    for _ in range(300):
        with serving() as server, connection(server) as tcp:
            server.stop()
            with suppress(ConnectionResetError):  # it was still in the kernel's backlog
                assert tcp.recv(1) == b""


def test_server_responds_while_the_callers_event_loop_is_blocked() -> None:
    async def program() -> list[str]:
        with serving() as server:
            # Queried from the loop's own thread, which blocks the loop.
            return addresses(ask(server, "web.weave.local.")) + addresses(
                ask(server, "web.weave.local.", tcp=True)
            )

    assert asyncio.run(program()) == ["0.0.0.1", "0.0.0.1"]
