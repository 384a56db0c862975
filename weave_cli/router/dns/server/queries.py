"""DNS queries as values: the little of RFC 1035 and 6891 that an answer depends on. Pure.

header: id, flags, number of questions, answers, authorities, additionals; 2 bytes each
question: name, type (2), class (2); name: labels of a length byte and 1..63 bytes, end 00
record: name, type (2), class (2), TTL (4), length (2), data
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

from weave_cli.router.dns.server.edns import PLAIN_LIMIT, TYPE_OPT, Edns, remove_opt

HEADER_LENGTH: Final = 12

# Flags of the header, and the field of the kind of query
QR: Final = 0x8000
OPCODE: Final = 0x7800
AA: Final = 0x0400
TC: Final = 0x0200
RD: Final = 0x0100
RA: Final = 0x0080
CD: Final = 0x0010

TYPE_A: Final = 1
TYPE_PTR: Final = 12
TYPE_AAAA: Final = 28
TYPE_DS: Final = 43
CLASS_IN: Final = 1

#: Types that describe a zone, not a host: NS, SOA, DS, RRSIG, NSEC, DNSKEY, NSEC3, NSEC3PARAM, CDS, CDNSKEY.
#: Validating resolvers ask for them at top-level domains, which have one label like the names of containers.
ZONE_TYPES: Final = frozenset((2, 6, TYPE_DS, 46, 47, 48, 50, 51, 59, 60))

#: Answers of servers that do not know EDNS: FORMERR and NOTIMP.
_NOT_UNDERSTOOD: Final = (1, 4)

#: Response codes that make a statement about the name: NOERROR and NXDOMAIN.
_ABOUT_THE_NAME: Final = (0, 3)

#: SIG and TSIG: nothing may be added behind them, nor before them.
_SIGNATURES: Final = (24, 250)

_LONGEST_NAME: Final = 255
_LONGEST_LABEL: Final = 63
_POINTER: Final = 0xC0

_COUNTS: Final = struct.Struct("!4H")
_TYPE_CLASS: Final = struct.Struct("!HH")
_RECORD: Final = struct.Struct("!HHIH")


class MalformedQuery(ValueError):
    """Bytes that are no query."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The first question, and what the rest of the packet says about the answer."""

    question: bytes
    """The bytes of the first question; empty when there is none."""
    labels: tuple[bytes, ...]
    """The labels of its name, in the case they came in."""
    record_type: int
    question_count: int
    edns: Edns | None
    """The first OPT record; None for a client that does not know EDNS."""
    has_extra_opt: bool
    """It has more of them, which is an error."""

    @property
    def udp_limit(self) -> int:
        """Bytes that the client takes by UDP."""
        return PLAIN_LIMIT if self.edns is None else self.edns.udp_limit

    @property
    def wire_name(self) -> bytes:
        """The name of the question in the form of the wire."""
        return self.question[: -_TYPE_CLASS.size]


def parse_query(packet: bytes) -> Query:
    """The query in a packet of at least HEADER_LENGTH bytes; raises MalformedQuery."""
    try:
        questions, answers, authorities, additionals = _COUNTS.unpack_from(packet, 4)
        at, question, record_type = HEADER_LENGTH, b"", 0
        labels: tuple[bytes, ...] = ()
        if questions:
            labels, end = _read_labels(packet, at)
            record_type, _ = _TYPE_CLASS.unpack_from(packet, end)
            at = end + _TYPE_CLASS.size
            question = packet[HEADER_LENGTH:at]
        for _ in range(questions - 1):
            at = _skip_name(packet, at) + _TYPE_CLASS.size
            if at > len(packet):
                raise MalformedQuery("question cut short")
        found = _find_opts(packet, at, answers + authorities + additionals)
    except (IndexError, struct.error) as error:
        raise MalformedQuery("packet cut short") from error
    return Query(
        question=question,
        labels=labels,
        record_type=record_type,
        question_count=questions,
        edns=found[0] if found else None,
        has_extra_opt=len(found) > 1,
    )


def encode_name(name: str) -> bytes | None:
    """An absolute name in the form of the wire; None when the name does not fit into it."""
    labels = [label.encode("utf-8", "surrogateescape") for label in name.removesuffix(".").split(".")]
    if not all(1 <= len(label) <= _LONGEST_LABEL for label in labels):
        return None
    wire = b"".join(len(label).to_bytes(1, "big") + label for label in labels) + b"\0"
    return wire if len(wire) <= _LONGEST_NAME else None


def _read_labels(packet: bytes, at: int) -> tuple[tuple[bytes, ...], int]:
    """The labels of the name at an offset, and the offset behind it; pointers are not for a first name."""
    labels: list[bytes] = []
    start = at
    while length := packet[at]:
        if length > _LONGEST_LABEL:
            raise MalformedQuery("label too long, or a pointer where nothing can be pointed at")
        at += 1 + length
        labels.append(packet[at - length : at])
    if at + 1 - start > _LONGEST_NAME:
        raise MalformedQuery("name too long")
    return tuple(labels), at + 1


def _skip_name(packet: bytes, at: int) -> int:
    """The offset behind a name that nobody asks for."""
    while length := packet[at]:
        if length & _POINTER == _POINTER:
            return at + 2
        if length > _LONGEST_LABEL:
            raise MalformedQuery("label of an unknown kind")
        at += 1 + length
    return at + 1


def has_opt(message: bytes) -> bool:
    """Does an answer have an OPT record, or one of those that forbid changes? True if it cannot be read."""
    try:
        questions, *records = _COUNTS.unpack_from(message, 4)
        at = HEADER_LENGTH
        for _ in range(questions):
            at = _skip_name(message, at) + _TYPE_CLASS.size
        for _ in range(sum(records)):
            at = _skip_name(message, at)
            record_type, _, _, length = _RECORD.unpack_from(message, at)
            if record_type in (TYPE_OPT, *_SIGNATURES):
                return True
            at += _RECORD.size + length
    except (IndexError, struct.error, MalformedQuery):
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
        return not answers and (bool(flags & TC) or flags & 0x0F not in _ABOUT_THE_NAME)
    asked = parse_query(query)
    name_end = HEADER_LENGTH + len(asked.wire_name)
    type_and_class = slice(name_end, name_end + _TYPE_CLASS.size)
    return (
        response[HEADER_LENGTH:name_end].lower() == asked.wire_name.lower()
        and response[type_and_class] == query[type_and_class]
    )


def simplify_query(query: bytes, answer: bytes) -> bytes | None:
    """The query without EDNS, if the answer says that its server does not know that (RFC 6891, section 7)."""
    if answer[3] & 0x0F not in _NOT_UNDERSTOOD or has_opt(answer):
        return None
    edns = parse_query(query).edns
    return None if edns is None else remove_opt(query, edns)


def _find_opts(packet: bytes, at: int, records: int) -> list[Edns]:
    """Walk the records behind the questions for OPT records."""
    found: list[Edns] = []
    for _ in range(records):
        start = at
        at = _skip_name(packet, at)
        record_type, record_class, ttl, length = _RECORD.unpack_from(packet, at)
        at += _RECORD.size + length
        if at > len(packet):
            raise MalformedQuery("record cut short")
        if record_type == TYPE_OPT:
            if packet[start]:
                raise MalformedQuery("OPT record with a name")
            found.append(
                Edns(
                    udp_limit=max(record_class, PLAIN_LIMIT),
                    version=ttl >> 16 & 0xFF,
                    flags=ttl & 0xFFFF,
                    place=slice(start, at),
                )
            )
    return found
