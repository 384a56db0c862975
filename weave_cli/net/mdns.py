"""Multicast DNS messages that ask for a host's IPv4 addresses, and the responses (RFC 6762). No I/O."""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.name
from dns.rdataclass import IN
from dns.rdatatype import A

#: The highest bit of a record's class tells caches to drop its older values.
_CACHE_FLUSH: Final = 0x8000


def encode_query(name: str) -> bytes:
    return dns.message.make_query(_parse_name(name), A, id=0, flags=dns.flags.Flag(0)).to_wire()


def parse_addresses(message: bytes, name: str) -> list[str]:
    """Return the name's addresses in a response. Malformed records are skipped."""
    try:
        response = dns.message.from_wire(message, one_rr_per_rrset=True, continue_on_error=True)
    except dns.exception.DNSException:
        return []
    if not response.flags & dns.flags.QR:
        return []
    wanted = (_parse_name(name), IN, A)
    values = (
        record.to_wire() or b""
        for records in response.answer
        # A TTL of 0 withdraws the address.
        if (records.name, records.rdclass & ~_CACHE_FLUSH, records.rdtype) == wanted and records.ttl
        for record in records
    )
    return [str(IPv4Address(value)) for value in values if len(value) == 4]


def _parse_name(name: str) -> dns.name.Name:
    """Multicast DNS uses UTF-8, not Punycode."""
    return dns.name.Name([*name.rstrip(".").encode().split(b"."), b""])
