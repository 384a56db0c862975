"""The lines that `--dry-run` prints."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple


class PlannedAction(NamedTuple):
    """A line of a dry run, such as `remove` `container` `weave`."""

    act: str
    kind: str
    name: str
    of: str = ""
    """The owner or location, with its preposition, such as `from container db`."""

    def __str__(self) -> str:
        return " ".join(part for part in (self.act, self.kind, self.name, self.of) if part)


def removal(kind: str, name: str, of: str = "") -> PlannedAction:
    return PlannedAction(act="remove", kind=kind, name=name, of=of)


def removals(kind: str, find: Callable[[], Iterable[object]]) -> Iterator[PlannedAction]:
    """Yield a removal for each result of `find`, which is called only on iteration."""
    for name in find():
        yield removal(kind, str(name))
