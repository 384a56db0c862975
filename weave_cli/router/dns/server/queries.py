"""Parses the parts of DNS messages (RFC 1035) and of EDNS (RFC 6891) that weaveDNS needs. No I/O.

- header: ID, flags, and the number of questions, answers, authorities and additionals; 2 bytes each
- name: labels, each a length byte and 1 to 63 bytes; then 00
- question: name, type (2), class (2)
- record: name, type (2), class (2), TTL (4), length (2), data
- OPT record: name 00, type 41, class = the sender's UDP size limit, TTL = upper bits of the rcode (1),
  version (1) and flags (2), data = options
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

HEADER_LENGTH: Final = 12

# Header flags, and the opcode field
QR: Final = 0x8000
OPCODE: Final = 0x7800
AA: Final = 0x0400
TC: Final = 0x0200
RD: Final = 0x0100
RA: Final = 0x0080
CD: Final = 0x0010

TYPE_A: Final = 1
TYPE_SOA: Final = 6
TYPE_PTR: Final = 12
TYPE_AAAA: Final = 28
TYPE_OPT: Final = 41
TYPE_DS: Final = 43
CLASS_IN: Final = 1

#: Types that describe a zone, not a host: NS, SOA, DS, RRSIG, NSEC, DNSKEY, NSEC3, NSEC3PARAM, CDS, CDNSKEY.
#: Validating resolvers query them for top-level domains, which have one label like container names.
ZONE_TYPES: Final = frozenset((2, TYPE_SOA, TYPE_DS, 46, 47, 48, 50, 51, 59, 60))
#: Types that describe a public domain, and lead to none of its addresses: those, MX, TXT and CAA.
DOMAIN_TYPES: Final = ZONE_TYPES | {15, 16, 257}

#: Response codes of servers without EDNS support: FORMERR and NOTIMP.
_NO_EDNS_RCODES: Final = (1, 4)

#: Response codes that make a statement about the name: NOERROR and NXDOMAIN.
_DEFINITIVE_RCODES: Final = (0, 3)

#: SIG and TSIG: a signed message must not be changed.
_SIGNATURES: Final = (24, 250)

_MAX_NAME: Final = 255
_MAX_LABEL: Final = 63
_POINTER: Final = 0xC0

_COUNTS: Final = struct.Struct("!4H")
_TYPE_CLASS: Final = struct.Struct("!HH")
_RECORD: Final = struct.Struct("!HHIH")
_SOA_NUMBERS: Final = struct.Struct("!5I")  # serial, refresh, retry, expire, negative TTL

#: The UDP size that every client accepts, even one that announces less (RFC 6891, section 6.2.3).
MIN_UDP_LIMIT: Final = 512
#: The UDP size that we announce; small enough to avoid fragmentation.
_OUR_LIMIT: Final = 1232

#: "DNSSEC OK", which is copied into the response (RFC 3225, section 3).
_DO: Final = 0x8000

_OPT: Final = struct.Struct("!BHHBBHH")
_OPTION: Final = struct.Struct("!HH")  # code, length
_COOKIE: Final = 10
_ADDITIONALS: Final = struct.Struct("!H")
_ADDITIONALS_AT: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Edns:
    """The OPT record of a query."""

    udp_limit: int
    """The largest UDP response that the client accepts."""
    version: int
    flags: int
    span: slice
    """The record's position in the packet."""


class MalformedQueryError(ValueError):
    """The packet is not a valid query."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The first question, and the properties of the packet that affect the response."""

    question: bytes
    """The bytes of the first question; empty when there is none."""
    labels: tuple[bytes, ...]
    """The labels of its name, in their original letter case."""
    record_type: int
    question_count: int
    edns: Edns | None
    """The first OPT record; None for a client without EDNS support."""
    has_extra_opt: bool
    """There is more than one OPT record, which is an error."""

    @property
    def udp_limit(self) -> int:
        """The largest UDP response that the client accepts."""
        return MIN_UDP_LIMIT if self.edns is None else self.edns.udp_limit

    @property
    def wire_name(self) -> bytes:
        """The name of the question in wire format."""
        return self.question[: -_TYPE_CLASS.size]


def parse_query(packet: bytes) -> Query:
    """Parse a packet of at least HEADER_LENGTH bytes; raises MalformedQueryError."""
    try:
        questions, answers, authorities, additionals = _COUNTS.unpack_from(packet, 4)
        offset = HEADER_LENGTH
        question = b""
        record_type = 0
        labels: tuple[bytes, ...] = ()
        if questions:
            labels, end = _read_labels(packet, offset)
            record_type, _ = _TYPE_CLASS.unpack_from(packet, end)
            offset = end + _TYPE_CLASS.size
            question = packet[HEADER_LENGTH:offset]
        for _ in range(questions - 1):
            offset = _skip_name(packet, offset) + _TYPE_CLASS.size
            if offset > len(packet):
                raise MalformedQueryError("truncated question")
        opts = _find_opts(packet, offset, answers + authorities + additionals)
    except (IndexError, struct.error) as error:
        raise MalformedQueryError("truncated packet") from error
    return Query(
        question=question,
        labels=labels,
        record_type=record_type,
        question_count=questions,
        edns=opts[0] if opts else None,
        has_extra_opt=len(opts) > 1,
    )


def encode_name(name: str) -> bytes | None:
    """Encode an absolute name in wire format; None if it is not a valid DNS name."""
    labels = [label.encode("utf-8", "surrogateescape") for label in name.removesuffix(".").split(".")]
    if not all(1 <= len(label) <= _MAX_LABEL for label in labels):
        return None
    wire = b"".join(len(label).to_bytes(1, "big") + label for label in labels) + b"\0"
    return wire if len(wire) <= _MAX_NAME else None


def encode_pointer(skipped: Sequence[bytes] = ()) -> bytes:
    """A compression pointer to the question's name, without its `skipped` leading labels."""
    return (_POINTER << 8 | HEADER_LENGTH + len(skipped) + sum(map(len, skipped))).to_bytes(2, "big")


def encode_soa(zone: bytes, ttl: int) -> bytes:
    """An SOA record with the values for locally served zones (RFC 6303, section 3); `zone` is encoded."""
    data = zone + b"\6nobody\7invalid\0" + _SOA_NUMBERS.pack(1, 3600, 1200, 604800, ttl)
    return zone + _RECORD.pack(TYPE_SOA, CLASS_IN, ttl, len(data)) + data


def _read_labels(packet: bytes, offset: int) -> tuple[tuple[bytes, ...], int]:
    """Return the labels of the first name, which cannot be compressed, and the offset after it."""
    labels: list[bytes] = []
    start = offset
    while length := packet[offset]:
        if length > _MAX_LABEL:
            raise MalformedQueryError("label too long, or a compression pointer in the first name")
        offset += 1 + length
        labels.append(packet[offset - length : offset])
    if offset + 1 - start > _MAX_NAME:
        raise MalformedQueryError("name too long")
    return tuple(labels), offset + 1


def _skip_name(packet: bytes, offset: int) -> int:
    """Return the offset after a name."""
    while length := packet[offset]:
        if length & _POINTER == _POINTER:
            return offset + 2
        if length > _MAX_LABEL:
            raise MalformedQueryError("unknown label type")
        offset += 1 + length
    return offset + 1


def has_opt(message: bytes) -> bool:
    """Whether a response must stay unchanged: it has an OPT record or a signature, or is malformed."""
    try:
        questions, *records = _COUNTS.unpack_from(message, 4)
        offset = HEADER_LENGTH
        for _ in range(questions):
            offset = _skip_name(message, offset) + _TYPE_CLASS.size
        for _ in range(sum(records)):
            offset = _skip_name(message, offset)
            record_type, _, _, length = _RECORD.unpack_from(message, offset)
            if record_type in (TYPE_OPT, *_SIGNATURES):
                return True
            offset += _RECORD.size + length
    except (IndexError, struct.error, MalformedQueryError):
        return True
    return False


def is_response_to(response: bytes, query: bytes) -> bool:
    """Whether the ID and the first question match: name, type and class (RFC 5452, section 9.1)."""
    if len(response) < HEADER_LENGTH or response[:2] != query[:2]:
        return False
    flags, questions, answers = struct.unpack_from("!3H", response, 2)
    if not flags & QR:
        return False
    if not questions:
        # Servers may omit the question from an error or a truncated response. Neither has data to cache.
        return not answers and (bool(flags & TC) or flags & 0x0F not in _DEFINITIVE_RCODES)
    parsed = parse_query(query)
    name_end = HEADER_LENGTH + len(parsed.wire_name)
    type_and_class = slice(name_end, name_end + _TYPE_CLASS.size)
    return (
        response[HEADER_LENGTH:name_end].lower() == parsed.wire_name.lower()
        and response[type_and_class] == query[type_and_class]
    )


def query_without_edns(query: bytes, response: bytes) -> bytes | None:
    """The query without EDNS, if the response shows that the server lacks it (RFC 6891, section 7)."""
    if response[3] & 0x0F not in _NO_EDNS_RCODES or has_opt(response):
        return None
    edns = parse_query(query).edns
    return None if edns is None else remove_opt(query, edns)


def _find_opts(packet: bytes, offset: int, records: int) -> list[Edns]:
    """Collect the OPT records among the records after the questions."""
    opts: list[Edns] = []
    for _ in range(records):
        start = offset
        offset = _skip_name(packet, offset)
        record_type, record_class, ttl, length = _RECORD.unpack_from(packet, offset)
        offset += _RECORD.size + length
        if offset > len(packet):
            raise MalformedQueryError("truncated record")
        if record_type == TYPE_OPT:
            if packet[start]:
                raise MalformedQueryError("OPT record with a name")
            limit = max(record_class, MIN_UDP_LIMIT)
            span = slice(start, offset)
            opts.append(Edns(udp_limit=limit, version=ttl >> 16 & 0xFF, flags=ttl & 0xFFFF, span=span))
    return opts


def encode_opt(edns: Edns, rcode: int = 0) -> bytes:
    """The OPT record of a response. It holds the upper bits of `rcode`; the header has the low four."""
    return _OPT.pack(0, TYPE_OPT, _OUR_LIMIT, rcode >> 4, 0, edns.flags & _DO, 0)


def append_opt(response: bytes, edns: Edns) -> bytes:
    """Add an OPT record to the response of a server without EDNS support."""
    return _change_additional_count(response, 1) + encode_opt(edns)


def remove_opt(query: bytes, edns: Edns) -> bytes:
    """Remove the OPT record from a query, for a server without EDNS support."""
    return _change_additional_count(query[: edns.span.start] + query[edns.span.stop :], -1)


def remove_cookie(message: bytes) -> bytes:
    """Remove the DNS cookie (RFC 7873) from a message, unless it is malformed or a signature follows.

    Once c-ares has got a server's cookie, it discards that server's responses without one. Neither ours nor
    those of Docker's embedded DNS have one, so an upstream server's cookie must not reach the client.
    """
    with suppress(MalformedQueryError):
        edns = parse_query(message).edns
        if edns is not None and edns.span.stop == len(message):
            start = edns.span.start + _OPT.size
            options = _remove_option(message[start:], _COOKIE)
            return message[: start - 2] + len(options).to_bytes(2, "big") + options
    return message


def _remove_option(options: bytes, unwanted: int) -> bytes:
    kept = []
    offset = 0
    while offset + _OPTION.size <= len(options):
        code, length = _OPTION.unpack_from(options, offset)
        end = offset + _OPTION.size + length
        if code != unwanted:
            kept.append(options[offset:end])
        offset = end
    return b"".join(kept) + options[offset:]


def _change_additional_count(packet: bytes, change: int) -> bytes:
    (number,) = _ADDITIONALS.unpack_from(packet, _ADDITIONALS_AT)
    end = _ADDITIONALS_AT + _ADDITIONALS.size
    return packet[:_ADDITIONALS_AT] + _ADDITIONALS.pack(number + change & 0xFFFF) + packet[end:]
