"""Finds the messages in a gob stream without decoding them.

Most of what peers send is repeated, and comparing bytes is a hundred times faster than decoding them.
"""

from __future__ import annotations

from weave_cli.router.wire.gob_types import GobError


def read_uint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at `offset` and the offset after it; raises GobError."""
    if offset >= len(data):
        raise GobError("gob: message ends too early")
    first = data[offset]
    if first < 128:
        return first, offset + 1
    end = offset + 257 - first
    if end > len(data) or end - offset > 9:
        raise GobError("gob: message ends too early")
    return int.from_bytes(data[offset + 1 : end], "big"), end


def is_definition(data: bytes, offset: int = 0) -> bool:
    """Whether the message at `offset` defines a type: its type ID is negative, which is encoded as odd."""
    _, start = read_uint(data, offset)
    number, _ = read_uint(data, start)
    return number & 1 == 1


def skip_definitions(data: bytes, offset: int) -> int:
    while is_definition(data, offset):
        offset = end_of_message(data, offset)
    return offset


def end_of_message(data: bytes, offset: int) -> int:
    """Return the end of the message at `offset`; raises GobError if it is incomplete."""
    size, start = read_uint(data, offset)
    if start + size > len(data):
        raise GobError("gob: message length exceeds the data")
    return start + size
