"""EDNS(0), RFC 6891: the OPT record of queries, and the one that belongs into their answers. Pure.

OPT record: name 00, type 41, class = bytes that its sender takes by UDP, TTL = upper bits of the rcode (1
byte), version (1), flags (2), then options.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

TYPE_OPT: Final = 41

#: Bytes that every client takes by UDP, also one that says less (RFC 6891, section 6.2.3).
PLAIN_LIMIT: Final = 512
#: What we say that we take: no network cuts such a packet into fragments.
_OUR_LIMIT: Final = 1232

#: "DNSSEC OK", which is copied into the answer (RFC 3225, section 3).
_DO: Final = 0x8000

_OPT: Final = struct.Struct("!BHHBBHH")
_ADDITIONALS: Final = struct.Struct("!H")
_ADDITIONALS_AT: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Edns:
    """The OPT record of a query."""

    udp_limit: int
    """Bytes that the client takes by UDP."""
    version: int
    flags: int
    place: slice
    """Its bytes in the packet."""


def encode_opt(edns: Edns, rcode: int = 0) -> bytes:
    """The OPT record for the answer; rcode: of the answer, whose lower four bits are in the header."""
    return _OPT.pack(0, TYPE_OPT, _OUR_LIMIT, rcode >> 4, 0, edns.flags & _DO, 0)


def append_opt(answer: bytes, edns: Edns) -> bytes:
    """The answer of a server that does not know EDNS, with an OPT record."""
    return _count(answer, 1) + encode_opt(edns)


def remove_opt(query: bytes, edns: Edns) -> bytes:
    """The query for a server that does not know EDNS."""
    return _count(query[: edns.place.start] + query[edns.place.stop :], -1)


def _count(packet: bytes, change: int) -> bytes:
    """The packet with another number of additional records."""
    (number,) = _ADDITIONALS.unpack_from(packet, _ADDITIONALS_AT)
    end = _ADDITIONALS_AT + _ADDITIONALS.size
    return packet[:_ADDITIONALS_AT] + _ADDITIONALS.pack(number + change & 0xFFFF) + packet[end:]
