"""Fuzzing seeds: bytes recorded from Go routers, taken from the test vectors."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from tests.vectors.load import load


def recorded(*vectors: str) -> list[bytes]:
    """Return every hex string in these vectors, decoded."""
    return sorted({data for vector in vectors for data in _bytes_in(load(vector))})


def with_choice(seeds: list[bytes], choices: int) -> list[bytes]:
    """Prefix each seed with each value of the first byte, which selects what a check does."""
    return [bytes((choice,)) + seed for seed in seeds for choice in range(choices)]


def _bytes_in(value: Any) -> Iterator[bytes]:
    match value:
        case dict():
            for item in value.values():
                yield from _bytes_in(item)
        case list():
            for item in value:
                yield from _bytes_in(item)
        case str() if value and len(value) % 2 == 0 and not set(value) - set("0123456789abcdef"):
            yield bytes.fromhex(value)
