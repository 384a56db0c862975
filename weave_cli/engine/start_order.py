"""Orders failed containers, so that each starts after those that it needs. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from weave_cli.engine.recovery import FailedContainer


def list_stages(containers: Iterable[FailedContainer]) -> Iterator[list[FailedContainer]]:
    """Yield groups of containers that need none of their own or a later group."""
    pending = list(containers)
    while True:
        keys = list_keys(pending)
        stage = [container for container in pending if container.needs.isdisjoint(keys)]
        if not stage:
            return
        yield stage
        pending = [container for container in pending if not container.needs.isdisjoint(keys)]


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
