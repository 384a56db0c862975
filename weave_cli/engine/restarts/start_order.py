"""Orders failed containers, so that each starts after those that it needs or depends on. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from weave_cli.engine.restarts.dependencies import sort_dependencies_first
from weave_cli.engine.restarts.failed_starts import FailedContainer


def list_stages(containers: Iterable[FailedContainer]) -> Iterator[list[FailedContainer]]:
    """Yield groups of containers that need none of their own or a later group."""
    pending = sort_dependencies_first(containers)
    while stage := _select_stage(pending):
        yield stage
        pending = [container for container in pending if container not in stage]


def _select_stage(pending: Sequence[FailedContainer]) -> list[FailedContainer]:
    """Return those that can start now, except any that depends on a container of a later stage."""
    keys = list_keys(pending)
    possible = [container for container in pending if container.needs.isdisjoint(keys)]
    stage = []
    later: list[FailedContainer] = []
    for container in pending:
        follows_later = any(container.dependencies.includes(other.dependencies) for other in later)
        if container in possible and not follows_later:
            stage.append(container)
        else:
            later.append(container)
    return stage or possible  # `depends_on` holds nothing back, even if it contradicts what Docker needs


def list_keys(containers: Iterable[FailedContainer]) -> set[str]:
    """Return the IDs and names by which other containers may refer to these."""
    return {key for container in containers for key in (container.id, container.name)}


def select_dependents(candidates: Iterable[FailedContainer], keys: Iterable[str]) -> list[FailedContainer]:
    """Return the candidates that need one of these IDs or names, even indirectly, in the order to start."""
    needed = set(keys)
    selected = []
    for stage in list_stages(candidates):
        dependents = [container for container in stage if not container.needs.isdisjoint(needed)]
        needed |= list_keys(dependents)
        selected += dependents
    return selected


def select_possible(containers: Sequence[FailedContainer], running: Iterable[str]) -> list[FailedContainer]:
    """Return those that need only each other, or the running containers with these IDs and names."""
    available = set(running)
    for stage in list_stages(containers):
        available |= list_keys(container for container in stage if container.needs <= available)
    return [container for container in containers if container.id in available]
