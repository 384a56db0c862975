"""weaveDNS for an `--internal` network: frames in, frames out."""

from __future__ import annotations

import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.fuzz.internal_dns import CLIENT, SERVER, arp_frame, make_host, query_frame
from weave_cli.net.packets import internet_checksum
from weave_cli.router.dns.server.responses import Unanswered


def ask(name: str, record_type: str = "A", *, payload: int | None = None) -> dns.message.Message:
    query = dns.message.make_query(name, record_type, payload=payload)
    reply = make_host().receive(query_frame(query.to_wire()))
    assert isinstance(reply, bytes)
    assert internet_checksum(reply[14:34]) == 0
    assert len(reply) <= 1280
    response = dns.message.from_wire(reply[42:])
    assert query.is_response(response)
    return response


@pytest.mark.parametrize(
    ("name", "record_type", "expected"),
    [
        ("db", "A", "NOERROR 10.48.0.2"),
        ("db.weave.local", "AAAA", "NOERROR"),
        ("2.0.48.10.in-addr.arpa", "PTR", "NOERROR db.weave.local."),
        ("both.weave.local", "A", "NOERROR 10.48.0.3"),
        ("elsewhere.weave.local", "A", "NXDOMAIN"),
        ("elsewhere.weave.local", "AAAA", "NXDOMAIN"),
        ("1.0.32.10.in-addr.arpa", "PTR", "REFUSED"),
        ("example.com", "A", "REFUSED"),
        ("example.com", "TXT", "REFUSED"),
    ],
)
def test_only_addresses_of_the_network_are_answered(name: str, record_type: str, expected: str) -> None:
    response = ask(name, record_type)
    records = [str(record) for rrset in response.answer for record in rrset]
    assert " ".join([dns.rcode.to_text(response.rcode()), *records]) == expected


@pytest.mark.parametrize("payload", [None, 1232, 4096])
def test_a_large_answer_is_a_sample_that_needs_neither_tcp_nor_fragments(payload: int | None) -> None:
    response = ask("many.weave.local", payload=payload)
    assert len(response.answer[0]) > 10
    assert not response.flags & dns.flags.TC


def test_arp_is_answered_only_for_the_servers_address_and_local_containers() -> None:
    host = make_host()
    assert isinstance(host.receive(arp_frame(CLIENT, SERVER)), bytes)
    assert host.receive(arp_frame(CLIENT, SERVER + 2)) is Unanswered.IGNORE
    assert host.receive(arp_frame(CLIENT + 1, SERVER)) is Unanswered.WAIT
    query = dns.message.make_query("db", "A").to_wire()
    assert host.receive(query_frame(query, sender=CLIENT + 1)) is Unanswered.WAIT
