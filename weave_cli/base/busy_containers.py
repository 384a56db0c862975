"""Collects the containers that reads have skipped as busy (see engine/inspections.py).

A command names them at its end, and a daemon repeats its read when they respond.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_skipped: ContextVar[dict[str, str]] = ContextVar("busy containers")


@contextmanager
def collect_busy() -> Iterator[dict[str, str]]:
    """Yield a dictionary that gets the names, by ID, of the containers that this thread skips."""
    token = _skipped.set({})
    try:
        yield _skipped.get()
    finally:
        _skipped.reset(token)


def note_busy(container_id: str, name: str) -> None:
    _skipped.get({})[container_id] = name
