"""The Internet checksum, and IPv6 and ICMPv6 packets without their Ethernet header. No I/O."""

from __future__ import annotations

import struct
from typing import Final

ETHERTYPE_IPV6: Final = b"\x86\xdd"
ICMPV6: Final = 58
#: ff02::1
ALL_NODES: Final = 0xFF02 << 112 | 1

_ADVERTISEMENT: Final = 136
_SOLICITED = 0x40
_OVERRIDE = 0x20
_TARGET_MAC_OPTION: Final = bytes((2, 1))
#: Neighbour discovery accepts no other value (RFC 4861, 7.1.2).
_HOP_LIMIT: Final = 255


def internet_checksum(data: bytes) -> int:
    """Compute the Internet checksum of IP, ICMP, UDP and TCP (RFC 1071).

    65536 is 1 modulo 65535, so the sum of all 16-bit words equals the data, read as one integer, modulo
    65535. This is much faster than adding the words one by one.
    """
    if len(data) & 1:
        data += b"\0"
    number = int.from_bytes(data, "big")
    return 65535 - (number % 65535 or (65535 if number else 0))


def advertise_neighbour(address: int, mac: bytes, *, to: int = ALL_NODES) -> bytes:
    """Build a neighbour advertisement that maps the address to this MAC address (RFC 4861, 4.4)."""
    flags = _OVERRIDE | (0 if to == ALL_NODES else _SOLICITED)
    body = bytes((flags, 0, 0, 0)) + address.to_bytes(16, "big") + _TARGET_MAC_OPTION + mac
    return wrap_icmpv6(address, to, _ADVERTISEMENT, body)


def wrap_icmpv6(source: int, target: int, kind: int, body: bytes) -> bytes:
    """Build an ICMPv6 packet (RFC 4443). `body` is the part after the checksum."""
    head = bytes((kind, 0))
    checksum = internet_checksum(pseudo_header(source, target, ICMPV6, 4 + len(body)) + head + body)
    return wrap_ipv6(source, target, ICMPV6, head + checksum.to_bytes(2, "big") + body)


def wrap_ipv6(source: int, target: int, protocol: int, payload: bytes) -> bytes:
    return struct.pack(">IHBB", 6 << 28, len(payload), protocol, _HOP_LIMIT) + _pack(source, target) + payload


def pseudo_header(source: int, target: int, protocol: int, length: int) -> bytes:
    """Build the pseudo-header that checksums cover in addition to the payload (RFC 8200, 8.1)."""
    return _pack(source, target) + struct.pack(">II", length, protocol)


def _pack(source: int, target: int) -> bytes:
    return source.to_bytes(16, "big") + target.to_bytes(16, "big")
