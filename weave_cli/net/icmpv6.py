"""Packets of ICMPv6 (RFC 4443) that we make ourselves, without their Ethernet header. Pure."""

from __future__ import annotations

import struct
from typing import Final

from weave_cli.net.checksum import internet_checksum

ETHERTYPE_IPV6: Final = b"\x86\xdd"
ICMPV6: Final = 58
#: ff02::1
ALL_NODES: Final = 0xFF02 << 112 | 1

_ADVERTISEMENT: Final = 136
_SOLICITED, _OVERRIDE = 0x40, 0x20
_TARGET_MAC_OPTION: Final = bytes((2, 1))
#: Neighbour discovery takes no other (RFC 4861, 7.1.2).
_HOP_LIMIT: Final = 255


def advertise_neighbour(address: int, mac: bytes, *, to: int = ALL_NODES) -> bytes:
    """Says which MAC address has the address now (RFC 4861, 4.4)."""
    flags = _OVERRIDE | (0 if to == ALL_NODES else _SOLICITED)
    body = bytes((flags, 0, 0, 0)) + address.to_bytes(16, "big") + _TARGET_MAC_OPTION + mac
    return wrap_icmpv6(address, to, _ADVERTISEMENT, body)


def wrap_icmpv6(source: int, target: int, kind: int, body: bytes) -> bytes:
    """body: what follows the checksum."""
    head = bytes((kind, 0))
    checksum = internet_checksum(pseudo_header(source, target, ICMPV6, 4 + len(body)) + head + body)
    return wrap_ipv6(source, target, ICMPV6, head + checksum.to_bytes(2, "big") + body)


def wrap_ipv6(source: int, target: int, protocol: int, payload: bytes) -> bytes:
    return struct.pack(">IHBB", 6 << 28, len(payload), protocol, _HOP_LIMIT) + _pack(source, target) + payload


def pseudo_header(source: int, target: int, protocol: int, length: int) -> bytes:
    """What checksums cover beside the payload (RFC 8200, 8.1)."""
    return _pack(source, target) + struct.pack(">II", length, protocol)


def _pack(source: int, target: int) -> bytes:
    return source.to_bytes(16, "big") + target.to_bytes(16, "big")
