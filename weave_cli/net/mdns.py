"""Multicast DNS messages that ask for a host's IPv4 addresses, and the responses (RFC 6762). No I/O."""

from __future__ import annotations

import struct
from contextlib import suppress
from ipaddress import IPv4Address
from typing import Final

_HEADER: Final = struct.Struct("!6H")
_QUESTION: Final = struct.Struct("!HH")
_RECORD: Final = struct.Struct("!HHIH")
_RESPONSE: Final = 0x8000
_TYPE_A: Final = 1
_CLASS_IN: Final = 1
_POINTER: Final = 0xC0
#: Also ends a loop of compression pointers.
_MAX_LABELS: Final = 128


def encode_query(name: str) -> bytes:
    labels = b"".join(bytes([len(label)]) + label for label in _split(name))
    return _HEADER.pack(0, 0, 1, 0, 0, 0) + labels + b"\0" + _QUESTION.pack(_TYPE_A, _CLASS_IN)


def parse_addresses(message: bytes, name: str) -> list[str]:
    """Return the name's addresses in a response, up to the first malformed record."""
    addresses = []
    with suppress(IndexError, ValueError, struct.error):
        _, flags, questions, answers, _, _ = _HEADER.unpack_from(message)
        if not flags & _RESPONSE:
            return []
        offset = _HEADER.size
        for _ in range(questions):
            offset = _read_name(message, offset)[1] + _QUESTION.size
        for _ in range(answers):
            labels, offset = _read_name(message, offset)
            record_type, _, ttl, length = _RECORD.unpack_from(message, offset)
            offset += _RECORD.size
            # A TTL of 0 withdraws the address.
            if record_type == _TYPE_A and ttl and labels == _split(name):
                addresses.append(str(IPv4Address(message[offset : offset + length])))
            offset += length
    return addresses


def _split(name: str) -> list[bytes]:
    return name.rstrip(".").encode().lower().split(b".")


def _read_name(message: bytes, offset: int) -> tuple[list[bytes], int]:
    """Return the labels in lower case, and the offset after the name."""
    labels: list[bytes] = []
    end = None
    for _ in range(_MAX_LABELS):
        length = message[offset]
        if not length:
            return labels, end or offset + 1
        if length >= _POINTER:
            end = end or offset + 2
            offset = (length - _POINTER) << 8 | message[offset + 1]
        else:
            labels.append(message[offset + 1 : offset + 1 + length].lower())
            offset += 1 + length
    raise ValueError("too many labels")
