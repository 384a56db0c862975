"""The checksum of IP, ICMP, UDP and TCP. Pure."""

from __future__ import annotations


def internet_checksum(data: bytes) -> int:
    """The Internet checksum (RFC 1071).

    65536 is 1 modulo 65535, so the sum of all 16-bit words is the whole number modulo 65535. This is much
    faster than adding words one by one.
    """
    if len(data) & 1:
        data += b"\0"
    whole = int.from_bytes(data, "big")
    return 65535 - (whole % 65535 or (65535 if whole else 0))
