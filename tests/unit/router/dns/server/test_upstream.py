"""Forwarding to upstream servers, whose responses must repeat the question (RFC 5452)."""

from __future__ import annotations

import asyncio
import socket
import time
import uuid
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rrset
import dns.tsig
import pytest

from tests.fakes.dns_upstream import Behaviour, FakeUpstream, fake_upstream
from tests.fakes.names import FakeNames
from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.records.test_resolver import SHOP
from tests.unit.router.dns.server.loopback import TIMEOUT_S, addresses, ask, client, serving
from weave_cli.router.dns.registry.resolution import Resolution
from weave_cli.router.dns.server import upstream as dns_upstream
from weave_cli.router.dns.server.clients import ClientFinder
from weave_cli.router.dns.server.queries import remove_cookie

_NAME = "www.example.com."
_OTHER_QUESTIONS = [("www.example.net.", "A", "IN"), (_NAME, "AAAA", "IN"), (_NAME, "A", "CH")]


def respond(query: bytes, question: tuple[str, str, str] | None, address: str = "", rcode: int = 0) -> bytes:
    """A response with the query's ID, and with this question or none."""
    response = dns.message.make_response(dns.message.from_wire(query))
    response.question = dns.message.make_query(*question).question if question else []
    response.set_rcode(dns.rcode.Rcode(rcode))
    if address:
        response.answer.append(dns.rrset.from_text(_NAME, 60, "IN", "A", address))
    return response.to_wire()


def test_udp_waits_for_the_response_with_the_same_question(tmp_path: Path) -> None:
    def behave(query: bytes) -> list[bytes]:
        return [
            *(respond(query, question, "192.0.2.66") for question in (*_OTHER_QUESTIONS, None)),
            respond(query, None, rcode=dns.rcode.NXDOMAIN),
            respond(query, (_NAME.upper(), "A", "IN"), "192.0.2.9"),
        ]

    with (
        fake_upstream(behave, address="127.0.0.2") as upstream,
        serving(upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path) as server,
    ):
        assert addresses(ask(server, _NAME)) == ["192.0.2.9"]


@pytest.mark.parametrize("question", [*_OTHER_QUESTIONS, None])
def test_tcp_fails_on_another_question(tmp_path: Path, question: tuple[str, str, str] | None) -> None:
    with (
        fake_upstream(
            lambda query: [respond(query, question, "192.0.2.66")], address="127.0.0.2"
        ) as upstream,
        serving(upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path) as server,
    ):
        assert ask(server, _NAME, tcp=True).rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("tcp", [False, True])
def test_error_needs_no_question(tmp_path: Path, tcp: bool) -> None:
    def behave(query: bytes) -> list[bytes]:
        return [respond(query, None, rcode=dns.rcode.REFUSED)]

    with (
        fake_upstream(behave, address="127.0.0.2") as upstream,
        serving(upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path) as server,
    ):
        response = ask(server, _NAME, tcp=tcp)
    assert response.rcode() == dns.rcode.REFUSED
    assert response.question, "c-ares and glibc would ignore it"


@pytest.mark.parametrize("tcp", [False, True])
def test_other_names_are_forwarded_over_the_same_transport(tcp: bool, tmp_path: Path) -> None:
    with fake_upstream() as fake, fake_upstream(address="127.0.0.9", port=fake.port) as second:
        with serving(
            upstream=("127.0.0.1", "127.0.0.9"), upstream_port=fake.port, directory=tmp_path
        ) as server:
            # 127.0.0.1 is our own listen address, so it is excluded whatever the port.
            assert server.upstream_servers() == ("127.0.0.9",)
            response = ask(server, "www.example.com.", tcp=tcp)
        assert response.rcode() == dns.rcode.REFUSED
        assert (len(second.by_udp), len(second.by_tcp)) == ((0, 1) if tcp else (1, 0))
        assert not fake.by_udp and not fake.by_tcp


def test_query_is_forwarded_unchanged_except_for_its_id(tmp_path: Path) -> None:
    query = dns.message.make_query("www.example.com.", "TXT", use_edns=0, payload=1400, want_dnssec=True)
    with fake_upstream(address="127.0.0.9") as fake:
        with serving(upstream=("127.0.0.9",), upstream_port=fake.port, directory=tmp_path) as server:
            for _ in range(3):
                dns.query.udp(query, "127.0.0.1", port=server.port, timeout=TIMEOUT_S)
    assert {sent[2:] for sent in fake.by_udp} == {query.to_wire()[2:]}
    assert len({sent[:2] for sent in fake.by_udp} | {query.to_wire()[:2]}) > 1


@pytest.mark.parametrize("tcp", [False, True])
def test_opt_record_is_restored_for_an_upstream_server_without_edns(tcp: bool, tmp_path: Path) -> None:
    def simple(query: bytes) -> Sequence[bytes]:
        """Returns FORMERR for a query with additional records, and NXDOMAIN otherwise."""
        rcode = dns.rcode.FORMERR if query[11] else dns.rcode.NXDOMAIN
        end = query.index(b"\0", 12) + 5
        return [query[:2] + bytes((0x81, 0x80 | rcode)) + query[4:10] + b"\0\0" + query[12:end]]

    query = dns.message.make_query("www.example.com.", "A", use_edns=0)
    exchange = dns.query.tcp if tcp else dns.query.udp
    with (
        fake_upstream(simple, address="127.0.0.9") as fake,
        serving(upstream=("127.0.0.9",), upstream_port=fake.port, directory=tmp_path) as server,
    ):
        response = exchange(query, "127.0.0.1", port=server.port, timeout=TIMEOUT_S)
    assert (response.rcode(), response.edns) == (dns.rcode.NXDOMAIN, 0)


def test_response_without_room_for_the_opt_record_is_truncated(tmp_path: Path) -> None:
    def full(query: bytes) -> Sequence[bytes]:
        end = query.index(b"\0", 12) + 5
        data = bytes(512 - end - 12)
        record = bytes.fromhex("c00c 0010 0001 00000001") + len(data).to_bytes(2, "big") + data
        return [query[:2] + b"\x81\x80\0\1\0\1\0\0\0\0" + query[12:end] + record]

    query = dns.message.make_query("www.example.com.", "TXT", use_edns=0, payload=512)
    with (
        fake_upstream(full, address="127.0.0.9") as fake,
        serving(upstream=("127.0.0.9",), upstream_port=fake.port, directory=tmp_path) as server,
    ):
        response = dns.query.udp(query, "127.0.0.1", port=server.port, timeout=TIMEOUT_S)
    assert response.flags & dns.flags.TC and not response.answer and response.edns == 0


def test_next_server_is_tried_when_one_is_down_or_silent(tmp_path: Path) -> None:
    with fake_upstream(address="127.0.0.9") as good, ExitStack() as stack:
        stack.enter_context(fake_upstream(lambda query: [], address="127.0.0.8", port=good.port))
        with serving(
            upstream=("127.0.0.7", "127.0.0.8", "127.0.0.9"),
            upstream_port=good.port,
            timeout_s=0.2,
            directory=tmp_path,
        ) as server:
            assert ask(server, "example.com.").rcode() == dns.rcode.REFUSED
            assert ask(server, "example.com.", tcp=True).rcode() == dns.rcode.REFUSED


def responding_with(rcode: int) -> Behaviour:
    return lambda query: [query[:2] + bytes((0x81, 0x80 | rcode)) + query[4:]]


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.parametrize("rcode", [dns.rcode.REFUSED, dns.rcode.SERVFAIL, dns.rcode.NOTIMP])
def test_next_server_is_tried_after_a_refusal_or_failure(rcode, tcp, tmp_path, monkeypatch):
    # The client gives up long before a timer would move on to the next server.
    monkeypatch.setattr(dns_upstream, "_NEXT_AFTER_S", 600)
    with (
        fake_upstream(responding_with(rcode), address="127.0.0.8") as bad,
        fake_upstream(responding_with(dns.rcode.NXDOMAIN), address="127.0.0.9", port=bad.port) as good,
        serving(
            upstream=("127.0.0.8", "127.0.0.9"),
            upstream_port=bad.port,
            directory=tmp_path,
            timeout_s=600,
        ) as server,
    ):
        assert ask(server, "example.com.", tcp=tcp).rcode() == dns.rcode.NXDOMAIN
        assert len(good.by_tcp if tcp else good.by_udp) == 1


def test_first_error_is_returned_if_all_servers_fail(tmp_path: Path) -> None:
    with (
        fake_upstream(responding_with(dns.rcode.REFUSED), address="127.0.0.8") as first,
        fake_upstream(responding_with(dns.rcode.SERVFAIL), address="127.0.0.9", port=first.port),
        serving(upstream=("127.0.0.8", "127.0.0.9"), upstream_port=first.port, directory=tmp_path) as server,
    ):
        assert ask(server, "example.com.").rcode() == dns.rcode.REFUSED


def test_dead_first_server_delays_only_the_first_query(tmp_path: Path) -> None:
    is_dead = True

    def first(query: bytes) -> Sequence[bytes]:
        return [] if is_dead else responding_with(dns.rcode.NXDOMAIN)(query)

    def reaches(upstream: FakeUpstream, label: str) -> bool:
        assert ask(server, f"{label}.example.com.").rcode() == dns.rcode.NXDOMAIN
        return any(label.encode() in query for query in list(upstream.by_udp))

    with (
        fake_upstream(first, address="127.0.0.8") as dead,
        fake_upstream(responding_with(dns.rcode.NXDOMAIN), address="127.0.0.9", port=dead.port) as good,
        serving(upstream=("127.0.0.8", "127.0.0.9"), upstream_port=dead.port, directory=tmp_path) as server,
    ):
        assert reaches(dead, "first")
        assert not any(reaches(dead, "later") for _ in range(5))
        is_dead = False  # the pending probe is retransmitted and answered
        deadline = time.monotonic() + TIMEOUT_S
        while reaches(good, uuid.uuid4().hex):
            assert time.monotonic() < deadline, "the first server is never asked again"
            time.sleep(0.05)


def test_slow_name_does_not_demote_its_server(tmp_path: Path) -> None:
    def first(query: bytes) -> Sequence[bytes]:
        return [] if b"slow" in query else responding_with(dns.rcode.NXDOMAIN)(query)

    with (
        fake_upstream(first, address="127.0.0.8") as slow,
        fake_upstream(responding_with(dns.rcode.NOERROR), address="127.0.0.9", port=slow.port),
        serving(upstream=("127.0.0.8", "127.0.0.9"), upstream_port=slow.port, directory=tmp_path) as server,
    ):
        assert ask(server, "slow.example.com.").rcode() == dns.rcode.NOERROR
        time.sleep(0.1)  # wait for the probe of the first server
        assert ask(server, "internal.example.com.").rcode() == dns.rcode.NXDOMAIN


def test_all_servers_are_asked_in_time_however_many_are_dead(tmp_path: Path) -> None:
    with ExitStack() as stack:
        good = stack.enter_context(fake_upstream(address="127.0.0.9"))
        dead = [f"127.0.0.{number}" for number in range(20, 25)]
        silent = [
            stack.enter_context(fake_upstream(lambda query: [], address=address, port=good.port))
            for address in dead
        ]
        server = stack.enter_context(
            serving(upstream=(*dead, "127.0.0.9"), upstream_port=good.port, directory=tmp_path)
        )
        # The response would be SERVFAIL after the timeout. The second query starts with the good server.
        assert ask(server, "first.example.").rcode() == dns.rcode.REFUSED
        assert ask(server, "second.example.").rcode() == dns.rcode.REFUSED
        assert not all(any(b"second" in query for query in upstream.by_udp) for upstream in silent)


def test_link_local_server_address_has_its_scope_id() -> None:
    assert dns_upstream._address_of("fe80::1%lo", 53) == ("fe80::1", 53, 0, socket.if_nametoindex("lo"))
    assert dns_upstream._address_of("fe80::1%7", 53) == ("fe80::1", 53, 0, 7)
    assert dns_upstream._address_of("10.0.0.1", 53) == ("10.0.0.1", 53)


def test_forged_and_malformed_responses_are_ignored(tmp_path: Path) -> None:
    def behaviour(query: bytes) -> list[bytes]:
        wrong_id = bytes([query[0] ^ 1]) + query[1:2] + b"\x81\x03" + query[4:]
        return [b"", query[:5], wrong_id, query, query[:2] + b"\x81\x05" + query[4:]]

    with fake_upstream(behaviour, address="127.0.0.9") as fake:
        with serving(upstream=("127.0.0.9",), upstream_port=fake.port, directory=tmp_path) as server:
            assert ask(server, "example.com.").rcode() == dns.rcode.REFUSED


@pytest.mark.parametrize("tcp", [False, True])
def test_servfail_without_upstream_servers(tcp: bool) -> None:
    with serving() as server:
        assert server.upstream_servers() == ()
        response = ask(server, "example.com.", tcp=tcp)
    assert response.rcode() == dns.rcode.SERVFAIL and response.flags & dns.flags.RA


def test_silent_upstream_does_not_block_local_names_and_excess_queries_fail_fast(tmp_path, monkeypatch):
    monkeypatch.setattr(dns_upstream, "MAX_PENDING", 64)
    with fake_upstream(lambda query: [], address="127.0.0.9") as silent:
        with (
            serving(upstream=("127.0.0.9",), upstream_port=silent.port, directory=tmp_path) as server,
            client(server) as udp,
        ):
            for number in range(dns_upstream.MAX_PENDING + 1):
                udp.send(dns.message.make_query(f"x{number}.example.com.", "A").to_wire())
            response = dns.message.from_wire(udp.recv(512))
            assert response.rcode() == dns.rcode.SERVFAIL
            assert str(response.question[0].name) == f"x{dns_upstream.MAX_PENDING * 3 // 4}.example.com."
            assert addresses(ask(server, "web.weave.local.")) == ["0.0.0.1"]
            assert addresses(ask(server, "web.weave.local.", tcp=True)) == ["0.0.0.1"]


def test_a_client_may_have_as_many_pending_queries_as_docker_forwards(monkeypatch):
    monkeypatch.setattr(dns_upstream, "find_capacity", lambda maximum, **_: maximum)
    upstream = dns_upstream.Upstream()
    for sender in ("172.18.0.2", "172.18.0.3"):
        assert all(upstream.reserve(dns_upstream.Unanswered.ASK_UPSTREAM, sender) for _ in range(1024))


async def test_a_client_whose_queries_go_unanswered_gets_fewer_slots_until_a_response(monkeypatch):
    monkeypatch.setattr(dns_upstream, "MAX_PENDING_WHILE_FAILING", 2)
    upstream = dns_upstream.Upstream()
    query = dns.message.make_query(_NAME, "A").to_wire()
    outcomes = asyncio.Queue()
    monkeypatch.setattr(upstream, "_query_servers", lambda *_, **__: outcomes.get())

    def reserve(sender="172.18.0.2"):
        return upstream.reserve(dns_upstream.Unanswered.ASK_UPSTREAM, sender)

    assert all(reserve() for _ in range(4))
    pending = [asyncio.create_task(upstream.forward(query, "172.18.0.2", over_tcp=False)) for _ in range(4)]
    await asyncio.sleep(0)
    outcomes.put_nowait(None)
    await pending[0]
    assert not reserve()
    assert reserve("172.18.0.3")
    outcomes.put_nowait(respond(query, (_NAME, "A", "IN")))
    await pending[1]
    assert reserve()
    for _ in pending[2:]:
        outcomes.put_nowait(None)
    await asyncio.gather(*pending)


def test_unanswered_queries_of_one_client_do_not_fail_another(tmp_path: Path, monkeypatch, caplog) -> None:
    def behave(query: bytes) -> list[bytes]:
        return [] if b"\4dead" in query else [respond(query, (_NAME, "A", "IN"), "192.0.2.9")]

    monkeypatch.setattr(dns_upstream, "MAX_PENDING", 8)
    with (
        fake_upstream(behave, address="127.0.0.9") as upstream,
        serving(upstream=("127.0.0.9",), upstream_port=upstream.port, directory=tmp_path) as server,
        client(server) as noisy,
    ):
        for _ in range(10):
            noisy.send(dns.message.make_query("dead.test.", "A").to_wire())
        query = dns.message.make_query(_NAME, "A")
        response = dns.query.udp(query, "127.0.0.1", TIMEOUT_S, server.port, source="127.0.0.2")
    assert addresses(response) == ["192.0.2.9"]
    assert caplog.text.count("client 127.0.0.1 has 6 unanswered") == 1


class _LateNames(FakeNames):
    """The client's record arrives just after its first query."""

    is_known = False

    def resolve(self, question, find_client):
        if question.name != "db.shop.":
            return Resolution(None)
        was_known, self.is_known = self.is_known, True
        return Resolution([1]) if was_known else Resolution(None, is_pending=True)


def test_a_query_waits_for_our_names_while_no_more_can_be_forwarded(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(dns_upstream, "MAX_PENDING", 1)
    with (
        fake_upstream(lambda query: [], address="127.0.0.9") as silent,
        serving(
            _LateNames(), upstream=("127.0.0.9",), upstream_port=silent.port, directory=tmp_path
        ) as server,
        client(server) as udp,
    ):
        udp.send(dns.message.make_query(_NAME, "A").to_wire())
        assert addresses(ask(server, "db.shop.")) == ["0.0.0.1"]


@pytest.mark.parametrize("tcp", [False, True])
def test_forwarded_response_has_the_form_of_a_local_one(tmp_path: Path, tcp: bool) -> None:
    cookie, other = dns.edns.GenericOption(10, b"8 bytes!"), dns.edns.GenericOption(65001, b"other")
    asked = []

    def behave(packet: bytes) -> list[bytes]:
        asked.append(dns.message.from_wire(packet).options)
        response = dns.message.from_wire(respond(packet, (_NAME, "A", "IN"), "192.0.2.9"))
        response.use_edns(options=[other, dns.edns.GenericOption(10, b"cached with an earlier query")])
        return [response.to_wire()]

    query = dns.message.make_query("wWw.eXample.COM", "A", options=[cookie, other], use_edns=0)
    with (
        fake_upstream(behave, address="127.0.0.2") as upstream,
        serving(upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path) as server,
    ):
        exchange = dns.query.tcp if tcp else dns.query.udp
        response = exchange(query, "127.0.0.1", port=server.port, timeout=TIMEOUT_S)
    assert list(asked[0]) == list(response.options) == [other]
    assert str(response.question[0].name) == "wWw.eXample.COM." and addresses(response) == ["192.0.2.9"]


def test_signed_query_keeps_its_cookie() -> None:
    query = dns.message.make_query(_NAME, "A", options=[dns.edns.GenericOption(10, b"8 bytes!")], use_edns=0)
    query.use_tsig(dns.tsig.Key("key.", b"secret"))
    packet = query.to_wire()
    assert remove_cookie(packet) == packet


@pytest.mark.parametrize("tcp", [False, True])
def test_alias_is_never_denied_but_hides_no_public_mail_server(tmp_path: Path, tcp: bool) -> None:
    def behave(packet: bytes) -> list[bytes]:
        response = dns.message.make_response(dns.message.from_wire(packet), recursion_available=True)
        name = str(response.question[0].name)
        if name == "example.com.":
            response.answer.append(dns.rrset.from_text(name, 60, "IN", "MX", "10 mx.example.com."))
        else:
            response.set_rcode(dns.rcode.SERVFAIL if name == "example.net." else dns.rcode.NXDOMAIN)
        return [response.to_wire()]

    names = Names()
    names.put(make_record("relay", "10.32.0.1", "mail.internal", "example.com", "example.net"))
    names.put(make_record("wiki", "10.32.0.2", "wiki.internal", network="blog"))
    with (
        patch.object(ClientFinder, "find", return_value=SHOP),
        fake_upstream(behave, address="127.0.0.2") as upstream,
        serving(
            names.resolver, upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path
        ) as server,
    ):
        for kind in ("MX", "TXT", "CAA", "SOA"):
            response = ask(server, "mail.internal.", kind, tcp=tcp)
            assert (response.rcode(), response.answer) == (dns.rcode.NOERROR, [])
        assert addresses(ask(server, "example.com.", "MX", tcp=tcp)) == ["10 mx.example.com."]
        assert ask(server, "example.net.", "MX", tcp=tcp).rcode() == dns.rcode.SERVFAIL
        for name in ("other.internal.", "wiki.internal."):
            assert ask(server, name, "MX", tcp=tcp).rcode() == dns.rcode.NXDOMAIN
