"""Compose's `depends_on`, which Compose 2 and later record in a label. No I/O.

It only orders starts: a dependency that is missing or part of a cycle holds nothing back.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, Protocol, TypeVar

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.engine.api_types import ContainerDetails


class Dependencies(NamedTuple):
    """A container's place in its Compose project. All fields are empty outside Compose."""

    project: str = ""
    service: str = ""
    depends_on: frozenset[str] = frozenset()

    def includes(self, other: Dependencies) -> bool:
        return other.project == self.project and other.service in self.depends_on


class _Container(Protocol):
    @property
    def dependencies(self) -> Dependencies: ...


_C = TypeVar("_C", bound=_Container)


def read_dependencies(details: ContainerDetails) -> Dependencies:
    labels = details.get("Config", {}).get("Labels") or {}
    # As in "db:service_healthy:false,cache:service_started:false".
    entries = labels.get("com.docker.compose.depends_on", "").split(",")
    return Dependencies(
        project=labels.get(PROJECT_LABEL, ""),
        service=labels.get("com.docker.compose.service", ""),
        depends_on=frozenset(entry.partition(":")[0] for entry in entries) - {""},
    )


def sort_dependencies_first(containers: Iterable[_C]) -> list[_C]:
    """Keep the order, but move each dependency ahead of the first container that depends on it."""
    unvisited = list(containers)
    ordered = []

    def visit(container: _C) -> None:
        unvisited.remove(container)
        for other in tuple(unvisited):
            if container.dependencies.includes(other.dependencies) and other in unvisited:
                visit(other)
        ordered.append(container)

    while unvisited:
        visit(unvisited[0])
    return ordered
