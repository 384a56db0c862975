"""Forwarding to the servers that weaveDNS has replaced in Docker, which may forward back to it."""

import random
import socket
from contextlib import contextmanager

import dns.rcode
import pytest

from tests.fakes.dns_upstream import fake_upstream
from tests.unit.router.dns.server.loopback import TIMEOUT_S, ask, make_server, names
from weave_cli.router.dns.server import upstream
from weave_cli.router.dns.server.loops import RECHECK_S, VALID_S, LoopGuard

_FILTER = "127.0.0.8"
_HOST_SERVER = "127.0.0.9"


def deny(query):
    return [query[:2] + b"\x81\x83" + query[4:]]


@contextmanager
def serving(directory):
    (directory / "resolv.conf").write_text(f"nameserver {_HOST_SERVER}\n")
    with fake_upstream(deny, address=_HOST_SERVER) as host_server:
        options = {"resolv_conf": directory / "resolv.conf", "upstream_port": host_server.port}
        server = make_server("127.0.0.1", 0, names(), read_replaced=lambda: ["127.0.0.1", _FILTER], **options)
        server.start()
        try:
            yield server, host_server
        finally:
            server.stop()


@pytest.mark.parametrize("tcp", [False, True])
def test_no_query_bypasses_a_filter_that_refuses_or_is_down(tmp_path, tcp):
    with serving(tmp_path) as (server, host_server):
        assert server.upstream_servers() == (_FILTER,)
        with fake_upstream(address=_FILTER, port=host_server.port):
            assert ask(server, "ads.example.com", tcp=tcp).rcode() == dns.rcode.REFUSED
        assert ask(server, "ads.example.com", tcp=tcp).rcode() == dns.rcode.SERVFAIL
        assert host_server.by_udp == host_server.by_tcp == []


@pytest.mark.parametrize("tcp", [False, True])
def test_filter_that_forwards_back_gets_the_servers_of_the_host(tmp_path, monkeypatch, tcp):
    monkeypatch.setattr(upstream, "_LOOP_CHECK_S", TIMEOUT_S)

    def forward_back(query):
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(TIMEOUT_S)
            udp.bind(("127.0.0.77", 0))
            udp.sendto(query, ("127.0.0.1", server.port))
            return [udp.recv(512)]

    with (
        serving(tmp_path) as (server, host_server),
        fake_upstream(forward_back, address=_FILTER, port=host_server.port) as resolver,
    ):
        assert ask(server, "www.example.com", tcp=tcp).rcode() == dns.rcode.NXDOMAIN
        assert len(set(resolver.by_udp + resolver.by_tcp)) == 2, "the probe and the query"
        assert host_server.by_udp and all(b"example" in query for query in host_server.by_udp)


@pytest.mark.parametrize(
    ("replaced", "of_host", "chosen"), [("a", "h", "h"), ("ab", "h", "b"), ("a", "ah", "h"), ("a", "a", "")]
)
def test_only_the_looping_server_gets_other_servers_and_not_for_long(replaced, of_host, chosen):
    guard = LoopGuard(lambda: list(replaced), lambda: list(of_host), random.Random(1))
    assert guard.recognize_probe(guard.take_probes("client", 0)["a"].upper(), "inner", 0)
    assert guard.choose_servers("inner", 1) == guard.choose_servers("a", 1) == list(chosen)
    assert guard.choose_servers("client", 1) == guard.choose_servers("inner", VALID_S) == list(replaced)
    assert guard.take_probes("inner", RECHECK_S)


def test_probes_are_repeated_only_after_a_failure():
    guard = LoopGuard(lambda: ["a"], list, random.Random(1))
    first = guard.take_probes("client", 0)
    assert not guard.take_probes("client", 1000)
    guard.suspect("client")
    assert guard.take_probes("client", 1000)["a"] != first["a"]
    guard.suspect("client")
    assert not guard.take_probes("client", 1001)


def test_a_new_server_is_probed():
    replaced = ["a"]
    guard = LoopGuard(lambda: tuple(replaced), list, random.Random(1))
    guard.take_probes("client", 0)
    replaced[0] = "b"
    assert guard.take_probes("client", 1).keys() == {"b"}


def test_servers_of_the_host_get_no_probes():
    assert not LoopGuard(list, lambda: ["h"], random.Random(1)).take_probes("client", 0)
