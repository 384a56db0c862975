"""weaveDNS for an `--internal` network: frames in, frames out."""

from __future__ import annotations

import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.fuzz.internal_dns import CLIENT, SERVER, arp_frame, exchange, make_host, query_frame, tcp_frame
from weave_cli.net.packets import internet_checksum
from weave_cli.router.networks.internal_dns import MAX_CONNECTIONS, Received
from weave_cli.router.networks.internal_dns_tcp import ACK, SYN


def ask(name: str, record_type: str = "A", *, payload: int | None = None) -> dns.message.Message:
    query = dns.message.make_query(name, record_type, payload=payload)
    fragments = exchange(make_host(), query_frame(query.to_wire()))
    for fragment in fragments:
        assert internet_checksum(fragment[14:34]) == 0
        assert len(fragment[14:]) <= 576, "it must fit the lowest MTU"
    datagram = b"".join(fragment[34:] for fragment in fragments)
    response = dns.message.from_wire(datagram[8:])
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
def test_a_large_answer_is_complete_or_marked_as_truncated(payload: int | None) -> None:
    response = ask("many.weave.local", payload=payload)
    assert len(response.answer[0]) > 10
    assert bool(response.flags & dns.flags.TC) == (len(response.answer[0]) < 190)


def test_arp_is_answered_only_for_the_servers_address_and_local_containers() -> None:
    host = make_host()
    assert host.receive(arp_frame(CLIENT, SERVER)).frames
    assert host.receive(arp_frame(CLIENT, SERVER + 2)) == Received()
    assert host.receive(arp_frame(CLIENT + 1, SERVER)) == Received(is_sender_unknown=True)
    query = dns.message.make_query("db", "A").to_wire()
    assert host.receive(query_frame(query, sender=CLIENT + 1)) == Received(is_sender_unknown=True)


def test_a_connection_over_the_limit_replaces_the_oldest() -> None:
    host = make_host()
    for port in range(MAX_CONNECTIONS + 1):
        host.receive(tcp_frame(0, SYN, port=port))
    assert not host.receive(tcp_frame(1, ACK, b"\0\1a", port=0)).requests
    assert host.receive(tcp_frame(1, ACK, b"\0\1a", port=1)).requests
