"""Multicast DNS messages from the LAN."""

from __future__ import annotations

from ipaddress import IPv4Address

import dns.message
import dns.rrset

from weave_cli.net.mdns import encode_query, parse_addresses


def make_response(*records: tuple[str, int, str, str]) -> bytes:
    response = dns.message.make_response(dns.message.from_wire(encode_query("pi1.local")))
    response.answer += [dns.rrset.from_text(name, ttl, "IN", kind, data) for name, ttl, kind, data in records]
    return response.to_wire()


def seeds() -> list[bytes]:
    return [make_response(("pi2.local.", 120, "AAAA", "fe80::1"), ("pi1.local.", 120, "A", "192.0.2.1"))]


def check(data: bytes) -> None:
    for address in parse_addresses(data, "pi1.local"):
        assert IPv4Address(address).packed in data
