"""A response from upstream counts only if it repeats the question (RFC 5452)."""

from __future__ import annotations

from pathlib import Path

import dns.message
import dns.rcode
import dns.rrset
import pytest

from tests.fakes.dns_upstream import fake_upstream
from tests.unit.router.dns.server.test_server import addresses, ask, serving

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
def test_an_error_needs_no_question(tmp_path: Path, tcp: bool) -> None:
    def behave(query: bytes) -> list[bytes]:
        return [respond(query, None, rcode=dns.rcode.REFUSED)]

    with (
        fake_upstream(behave, address="127.0.0.2") as upstream,
        serving(upstream=("127.0.0.2",), upstream_port=upstream.port, directory=tmp_path) as server,
    ):
        assert ask(server, _NAME, tcp=tcp).rcode() == dns.rcode.REFUSED
