from __future__ import annotations

import random
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import dns.flags
import dns.message
import dns.rrset
import pytest

from tests.fakes.dns_upstream import bind_udp_and_tcp
from weave_cli.router_api import dns_client as dns_question
from weave_cli.router_api.dns_client import (
    InvalidNameError,
    InvalidResponseError,
    encode_query,
    parse_addresses,
    resolve_addresses,
)

_ADDRESSES = [f"10.32.0.{number}" for number in range(1, 51)]


def _response(query: bytes, *addresses: str) -> dns.message.Message:
    parsed = dns.message.from_wire(query)
    response = dns.message.make_response(parsed)
    name = parsed.question[0].name
    if addresses:
        response.answer.append(dns.rrset.from_text(name, 1, "IN", "A", *addresses))
    return response


@pytest.mark.parametrize("name", ["web", "web.weave.local", "web.weave.local.", "_x.a-b", "a" * 63, "."])
def test_query_is_valid(name: str) -> None:
    parsed = dns.message.from_wire(encode_query(name, 7))
    assert parsed.id == 7 and parsed.flags == (dns.flags.RD if "." in name.strip(".") else 0)
    (first,) = parsed.question
    assert first.name.to_text() == (name if name.endswith(".") else f"{name}.")
    assert (first.rdtype, first.rdclass) == (1, 1)


@pytest.mark.parametrize("name", ["a..b", ".a", "a" * 64, "ü", ".".join(["a" * 60] * 5), "a.."])
def test_invalid_name_is_rejected(name: str) -> None:
    with pytest.raises(InvalidNameError):
        encode_query(name, 7)


@pytest.mark.parametrize("addresses", [[], ["10.32.0.1"], _ADDRESSES])
def test_response_is_parsed(addresses: list[str]) -> None:
    data = _response(encode_query("web", 7), *addresses).to_wire()
    assert sorted(parse_addresses(data, 7)) == sorted(addresses)  # dnspython shuffles them


def test_records_of_other_types_are_skipped() -> None:
    response = _response(encode_query("web", 7), "10.32.0.1")
    response.answer.insert(0, dns.rrset.from_text("web.", 1, "IN", "CNAME", "other."))
    assert parse_addresses(response.to_wire(), 7) == ["10.32.0.1"]


def test_malformed_response_raises_only_the_documented_error() -> None:
    valid = _response(encode_query("web", 7), *_ADDRESSES[:3]).to_wire()
    with pytest.raises(InvalidResponseError, match="another query"):
        parse_addresses(valid, 8)
    with pytest.raises(InvalidResponseError, match="a query instead"):
        parse_addresses(encode_query("web", 7), 7)
    for end in range(len(valid)):
        with pytest.raises(InvalidResponseError):
            parse_addresses(valid[:end], 7)
    rng = random.Random(4)
    rejected = 0
    for _ in range(2000):
        mutated = bytearray(valid)
        for _ in range(rng.randint(1, 6)):
            mutated[rng.randrange(2, len(mutated))] = rng.randrange(256)
        try:
            parse_addresses(bytes(mutated), 7)
        except InvalidResponseError:
            rejected += 1
    assert 0 < rejected < 2000


@contextmanager
def _serving(respond: Callable[[bytes, bool], bytes], monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Serve UDP and TCP; `respond` gets the query and whether it came over TCP."""
    udp, tcp = bind_udp_and_tcp()
    port = udp.getsockname()[1]
    monkeypatch.setattr(dns_question, "_PORT", port)

    def serve() -> None:
        query, sender = udp.recvfrom(512)
        udp.sendto(b"\0\0 stray", sender)
        udp.sendto(respond(query, False), sender)
        connection, _ = tcp.accept()
        with connection:
            if query := connection.recv(512):
                data = respond(query[2:], True)
                connection.sendall(len(data).to_bytes(2, "big") + data)

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        with socket.create_connection(("127.0.0.1", port)):
            pass  # unblocks a server that still waits in accept()
        thread.join()
        udp.close()
        tcp.close()


@pytest.mark.parametrize("is_long", [False, True])
def test_truncated_response_is_fetched_over_tcp(monkeypatch: pytest.MonkeyPatch, is_long: bool) -> None:
    def respond(query: bytes, is_tcp: bool) -> bytes:
        if is_long and not is_tcp:
            truncated = _response(query)
            truncated.flags |= dns.flags.TC
            return truncated.to_wire()
        return _response(query, *_ADDRESSES).to_wire()

    with _serving(respond, monkeypatch):
        assert sorted(resolve_addresses("web", "127.0.0.1", timeout_s=5)) == sorted(_ADDRESSES)


def test_timeout_and_closed_port_raise_different_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        monkeypatch.setattr(dns_question, "_PORT", silent.getsockname()[1])
        with pytest.raises(TimeoutError):
            resolve_addresses("web", "127.0.0.1", timeout_s=0.05)
    with pytest.raises(ConnectionRefusedError):
        resolve_addresses("web", "127.0.0.1", timeout_s=5)
