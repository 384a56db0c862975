"""Minimal DNS client that queries weaveDNS for the addresses of a name, over UDP with fallback to TCP.

dnspython is not used: its import alone takes half of the time budget of a read-only command.

    query     id | flags | 1 0 0 0 | name | type A 1 or AAAA 28 | class IN 1    (RFC 1035, section 4)
    response  id | flags | section counts | questions | answers: name, type, class, TTL, length, data
"""

from __future__ import annotations

import os
import socket
import struct
from typing import BinaryIO, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.names import MAX_DNS_NAME_LENGTH

_PORT: Final = 53
_HEADER: Final = struct.Struct("!6H")
_RECORD: Final = struct.Struct("!HHIH")
_LENGTH: Final = struct.Struct("!H")
_TYPE_A = 1
_TYPE_AAAA = 28
_CLASS_IN: Final = 1
_FLAG_RESPONSE: Final = 0x8000
_FLAG_TRUNCATED: Final = 0x0200
_FLAG_RECURSION_DESIRED: Final = 0x0100
_MAX_LABEL_LENGTH: Final = 63
_MAX_BYTES: Final = 65535
_POINTER: Final = 0xC0


class InvalidNameError(ValueError):
    """The name is not a valid DNS name."""


class InvalidResponseError(ValueError):
    """The response does not conform to RFC 1035."""


def resolve_addresses(
    name: str,
    server: str,
    *,
    timeout_s: float,
    port: int | None = None,
    ipv6: bool = False,
    asks_lan: bool = False,
) -> list[str]:
    """Return the addresses in the order of the response; an empty list for an unknown name.

    With `asks_lan`, weaveDNS may forward a single label, as it does for ordinary programs.
    Raises InvalidNameError, InvalidResponseError, TimeoutError, or OSError if no server listens.
    """
    query_id = int.from_bytes(os.urandom(2), "big")
    query = encode_query(name, query_id, ipv6=ipv6, asks_lan=asks_lan)
    target = (server, port or _PORT)
    response = _query_udp(query, query_id, target, timeout_s)
    if _parse_header(response)[1] & _FLAG_TRUNCATED:
        response = _query_tcp(query, target, timeout_s)
    return parse_addresses(response, query_id)


def encode_query(name: str, query_id: int, *, ipv6: bool = False, asks_lan: bool = False) -> bytes:
    """Encode a query. Raises InvalidNameError."""
    # With recursion, weaveDNS would ask the LAN for a single label that no container has.
    flags = _FLAG_RECURSION_DESIRED if asks_lan or "." in name.strip(".") else 0
    return (
        _HEADER.pack(query_id, flags, 1, 0, 0, 0)
        + _encode_name(name)
        + struct.pack("!HH", _TYPE_AAAA if ipv6 else _TYPE_A, _CLASS_IN)
    )


def _parse_header(data: bytes) -> tuple[int, int]:
    """Return ID and flags of a response. Raises InvalidResponseError."""
    if len(data) < _HEADER.size:
        raise InvalidResponseError("the response is too short")
    query_id, flags, *_ = _HEADER.unpack_from(data)
    if not flags & _FLAG_RESPONSE:
        raise InvalidResponseError("received a query instead of a response")
    return query_id, flags


def parse_addresses(data: bytes, query_id: int) -> list[str]:
    """Return the addresses in the answer section. Raises InvalidResponseError."""
    if _parse_header(data)[0] != query_id:
        raise InvalidResponseError("the response belongs to another query")
    _, _, questions, answers, *_ = _HEADER.unpack_from(data)
    offset = _HEADER.size
    addresses = []
    try:
        for _ in range(questions):
            offset = _skip_name(data, offset) + 4
        for _ in range(answers):
            offset = _skip_name(data, offset)
            record_type, record_class, _, length = _RECORD.unpack_from(data, offset)
            offset += _RECORD.size
            if len(data) < offset + length:
                raise InvalidResponseError("the response is truncated")
            if record_class == _CLASS_IN and (record_type, length) in ((_TYPE_A, 4), (_TYPE_AAAA, 16)):
                family = socket.AF_INET if record_type == _TYPE_A else socket.AF_INET6
                addresses.append(socket.inet_ntop(family, data[offset : offset + length]))
            offset += length
    except (IndexError, struct.error) as error:
        raise InvalidResponseError("the response is truncated") from error
    return addresses


def _encode_name(name: str) -> bytes:
    """Encode length-prefixed labels, followed by the root label."""
    relative = name.removesuffix(".")
    try:
        labels = [label.encode("ascii") for label in relative.split(".")] if relative else []
    except UnicodeEncodeError as error:
        raise InvalidNameError("it contains non-ASCII characters") from error
    if not all(0 < len(label) <= _MAX_LABEL_LENGTH for label in labels):
        raise InvalidNameError(f"each label must have 1 to {_MAX_LABEL_LENGTH} characters")
    if len(relative) > MAX_DNS_NAME_LENGTH:
        raise InvalidNameError(f"it is longer than {MAX_DNS_NAME_LENGTH} characters")
    return b"".join(bytes([len(label)]) + label for label in labels) + b"\0"


def _skip_name(data: bytes, offset: int) -> int:
    """Return the offset after the name. Raises IndexError if the name is truncated."""
    while length := data[offset]:
        if length & _POINTER:
            return offset + 2
        offset += 1 + length
    return offset + 1


def _query_udp(query: bytes, query_id: int, target: tuple[str, int], timeout_s: float) -> bytes:
    """Send a query over UDP, and return its response.

    Ignores responses to other queries: anyone can send to our port.
    """
    deadline = read_steady() + timeout_s
    family, kind, _, _, address = socket.getaddrinfo(*target, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind) as sock:
        sock.connect(address)
        sock.send(query)
        while (remaining_s := deadline - read_steady()) > 0:
            sock.settimeout(remaining_s)
            response = sock.recv(_MAX_BYTES)
            if response[:2] == _LENGTH.pack(query_id) and _matches_question(response, query):
                return response
    raise TimeoutError


def _matches_question(response: bytes, query: bytes) -> bool:
    """Whether a response repeats the query's question. An error response may omit the question section."""
    repeated = response[_HEADER.size : len(query)]
    return not repeated or repeated.lower() == query[_HEADER.size :].lower()


def _query_tcp(query: bytes, target: tuple[str, int], timeout_s: float) -> bytes:
    with socket.create_connection(target, timeout_s) as sock, sock.makefile("rb") as stream:
        sock.sendall(_LENGTH.pack(len(query)) + query)
        (length,) = _LENGTH.unpack(_read_exactly(stream, _LENGTH.size))
        return _read_exactly(stream, length)


def _read_exactly(stream: BinaryIO, count: int) -> bytes:
    if len(data := stream.read(count)) < count:
        raise InvalidResponseError("the response is truncated")
    return data
