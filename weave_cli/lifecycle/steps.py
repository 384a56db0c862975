"""The step, of which all plans consist. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Concatenate, ParamSpec, Self

from weave_cli.base.plan import PlannedAction

_P = ParamSpec("_P")


class Step:
    """A call for the executor to make: `Step(stop, "weave")` runs `stop(session, "weave")`."""

    def __init__(
        self, operation: Callable[Concatenate[Any, _P], object], *args: _P.args, **kwargs: _P.kwargs
    ) -> None:
        self.operation: Callable[..., object] = operation
        self.args: tuple[object, ...] = args
        self.kwargs: Mapping[str, object] = kwargs
        self.shown: Iterable[PlannedAction] = ()
        self.group: str | None = None
        self.is_interruptible = False

    def __str__(self) -> str:
        return " ".join([self.operation.__name__, *(arg for arg in self.args if isinstance(arg, str))])

    def showing(self, actions: Iterable[PlannedAction]) -> Self:
        """Set the step's lines in a dry run. Use a generator if they are slow to determine."""
        self.shown = actions
        return self

    def interruptible(self) -> Self:
        """Mark a step that may take long. A signal during any other step is deferred until it ends."""
        self.is_interruptible = True
        return self


def independent(group: str, steps: Iterable[Step]) -> Iterator[Step]:
    """Mark steps whose failure skips only the rest of their group, instead of ending the plan."""
    for step in steps:
        step.group = group
        yield step


def list_shown(steps: Iterable[Step]) -> list[PlannedAction]:
    return [action for step in steps for action in step.shown]
