"""What a command is going to do, as steps that are either listed for `--dry-run` or carried out."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from weave_cli.base.interrupts import FINISHED, uninterruptible


class PlannedAction(NamedTuple):
    """A line of a dry run, such as `remove` `container` `weave`."""

    act: str
    kind: str
    name: str
    of: str = ""
    """Owner or place with its preposition, such as `from container db`."""

    def __str__(self) -> str:
        return " ".join(word for word in (self.act, self.kind, self.name, self.of) if word)


def removal(kind: str, name: str, of: str = "") -> PlannedAction:
    return PlannedAction(act="remove", kind=kind, name=name, of=of)


def removals(kind: str, find: Callable[[], Iterable[object]]) -> Iterator[PlannedAction]:
    """A removal of each thing that is found, once somebody iterates."""
    for name in find():
        yield removal(kind, str(name))


class Step(NamedTuple):
    run: Callable[[], object]
    actions: Iterable[PlannedAction] = ()
    """What `run` does; a generator where it takes time to find out, because only a dry run asks."""


def carry_out(plan: Iterable[Step]) -> None:
    """Make the whole plan, then run its steps; a signal waits until all are done."""
    steps = list(plan)
    with uninterruptible(FINISHED):
        for step in steps:
            step.run()
