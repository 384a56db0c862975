"""weaveDNS for an `--internal` network: frames in, frames out."""

from __future__ import annotations

import struct
from collections.abc import Sequence

import dns.flags
import dns.message
import dns.rcode
import pytest

from tests.fuzz.internal_dns import CLIENT, SERVER, arp_frame, exchange, make_host, query_frame, tcp_frame
from weave_cli.net.packets import internet_checksum
from weave_cli.router.networks.internal_dns import MAX_CONNECTIONS, Received
from weave_cli.router.networks.internal_dns_tcp import ACK, FIN, RST, SYN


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


@pytest.mark.parametrize(
    ("offset", "value"),
    [(6, 3), (13, 1), (14, 0x46), (17, 255), (20, 0x20), (21, 1), (23, 1), (33, 1), (37, 54)],
    ids="multicast ethertype options length fragment offset protocol address port".split(),
)
def test_a_frame_that_is_no_whole_query_for_the_server_is_ignored(offset: int, value: int) -> None:
    frame = bytearray(query_frame(b"query"))
    assert [request.query for request in make_host().receive(bytes(frame) + b"padding").requests] == [
        b"query"
    ]
    frame[offset] = value
    assert make_host().receive(bytes(frame)) == Received()


def test_only_arp_requests_are_answered() -> None:
    request = arp_frame(CLIENT, SERVER)
    assert make_host().receive(request[:21] + b"\2" + request[22:]) == Received()


@pytest.mark.parametrize(("size", "fragments"), [(548, [(576, 0)]), (549, [(572, 0x2000), (25, 69)])])
def test_a_response_is_fragmented_above_the_lowest_mtu(size: int, fragments: list[tuple[int, int]]) -> None:
    host = make_host()
    (request,) = host.receive(query_frame(b"query")).requests
    assert host.respond(request, None) == []
    frames = host.respond(request, bytes(size))
    assert [struct.unpack_from(">H2xH", frame, 16) for frame in frames] == fragments
    assert struct.unpack_from(">4H", frames[0], 34) == (53, 40000, 8 + size, 0)


def read_flags(frames: Sequence[bytes]) -> list[int]:
    """Return the TCP flags of each frame, after checking its length and checksum."""
    for frame in frames:
        assert struct.unpack_from(">H", frame, 16) == (len(frame) - 14,)
        assert internet_checksum(frame[26:34] + struct.pack(">HH", 6, len(frame) - 34) + frame[34:]) == 0
    return [frame[47] for frame in frames]


def test_a_tcp_connection_is_forgotten_after_its_last_response() -> None:
    host = make_host()
    (syn_ack,) = host.receive(tcp_frame(0, SYN)).frames
    assert read_flags([syn_ack]) == [SYN | ACK]
    query = bytearray(tcp_frame(1, ACK | FIN, b"\0\1a"))
    query[42:46] = (int.from_bytes(syn_ack[38:42]) + 1).to_bytes(4)
    (request,) = host.receive(bytes(query)).requests
    frames = host.respond(request, b"response")
    assert read_flags(frames) == [ACK, FIN | ACK] and frames[0][54:] == b"\0\10response"
    assert host.receive(tcp_frame(5, ACK)) == Received()
    assert read_flags(host.receive(tcp_frame(5, ACK, b"more")).frames) == [RST]


def test_only_a_new_sequence_number_starts_a_new_connection_from_a_port() -> None:
    host = make_host()
    first, repeated = (host.receive(tcp_frame(0, SYN)).frames[0] for _ in range(2))
    assert first[34:] == repeated[34:]
    (request,) = host.receive(tcp_frame(1, ACK | FIN, b"\0\1a")).requests
    host.receive(tcp_frame(100, SYN))
    host.respond(request, None)
    assert host.receive(tcp_frame(101, ACK, b"\0\1b")).requests
