"""Finds the ways in which a placement could separate a service from its data. `--force` accepts them."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence, Set
from itertools import product
from typing import Final

from weave_cli.cli.place.change import Change
from weave_cli.cli.place.compose import HOSTS_KEY
from weave_cli.cli.place.data import ProjectData
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.container_values import read_labels
from weave_cli.router_api.discovery import SERVICE_LABEL

MOVE_HINT: Final = (
    "To move a service, stop it on its old host, and copy its volumes and directories to the new one. Then"
    " place the project with --force and run 'docker compose up -d', first on the old host.\n"
    "If the result is what you want, as with replicas that each have their own data, add --force.\n"
    "For a staging copy of the project, set COMPOSE_PROJECT_NAME to a new name in its .env instead."
)


class DataRisks:
    def __init__(self, change: Change, data: ProjectData, containers: Sequence[ContainerRow]) -> None:
        """containers: those of the project on this host."""
        self._change = change
        self._others = change.others
        self._data = data
        self._containers = containers

    def list_risks(self, here: Set[str]) -> list[str]:
        away = sorted(self._change.services.keys() - here)
        kept = {mount.source for name in here for mount in self._data.mounts[name]}
        risks = [risk for name in away for risk in self._check_leaving(name, kept)]
        risks += (risk for name in sorted(here) for risk in self._check_arriving(name))
        risks += (risk for pair in product(sorted(here), away) for risk in self._check_sharing(*pair))
        return risks

    def list_undo_risks(self, *, has_containers: bool) -> Iterator[str]:
        """Without its placement, the project starts all services here, and the other hosts lose these."""
        change, others = self._change, self._others
        held = [name for name in change.services if change.was_here(name) and self._find_data(name)]
        if users := ", ".join(others.name(others.list_users())):
            yield from (f"{name} has its data here, and the project also runs on {users}" for name in held)
            if has_containers:
                yield f"the project's containers here would no longer reach those on {users}"
        elif has_containers or held:
            for name in change.services:
                if change.was_here(name) is False and not self._find_data(name):
                    yield from self._check_arriving(name)

    def _check_leaving(self, name: str, kept: Set[str]) -> Iterator[str]:
        if self._change.was_here(name) is False and self._change.last:
            return
        rows = (row for row in self._containers if read_labels(row)[SERVICE_LABEL] == name)
        if any(map(self._data.keeps_data, rows)):
            yield f"{name} would be turned off, but its container on this host has data"
        elif self._change.was_here(name) is not False:  # after `docker compose down`
            for source in self._find_data(name):
                if source not in kept:
                    yield f"{name} would be turned off, but its data is in {_describe(source)} on this host"

    def _find_data(self, name: str) -> list[str]:
        sources = {mount.source for mount in self._data.mounts[name] if mount.is_writable}
        return sorted(filter(self._data.has_data, sources))

    def _check_arriving(self, name: str) -> Iterator[str]:
        change, others = self._change, self._others
        if not change.may_arrive_without_data(name):
            return
        declared = change.list_declared(name)
        if peers := {holder.peer for holder in change.list_holders(name)} - declared:
            hosts = ", ".join(others.name(peers))
            if change.has_data(name):
                yield f"{name} would be turned on, but it has data, and is on {hosts}"
            else:
                source = self._data.mounts[name][0].source
                yield f"{name} is on {hosts}, and may have written into {source}; if it never does, add :ro"
        elif not change.keys[name]:
            return
        elif change.declaration and len(declared) > 1 and name not in change.declaration.explicit:
            hosts = ", ".join(others.name(declared))
            yield f"{name} would have separate data on each of {hosts}, but has no {HOSTS_KEY} of its own"
        elif not (change.declaration and change.last and change.find_last(name) is None):
            if absent := [label for peer, label in others.absent.items() if peer not in declared]:
                yield f"{name} would be turned on, but its data may be on an absent host: {', '.join(absent)}"

    def _check_sharing(self, name: str, other: str) -> Iterator[str]:
        change, data = self._change, self._data
        for first, second in product(data.mounts[name], data.mounts[other]):
            common = first.find_common(second)
            if common and not data.is_settings(common):
                were_apart = change.was_here(name) and change.was_here(other) is False
                pairs = ((change.find_last(name), first), (change.find_last(other), second))
                if not (were_apart and all(not s or data.make_key(m.source) in s.data for s, m in pairs)):
                    yield f"{name} shares {_describe(common)} with {other}, which would run elsewhere"
                    return


def _describe(source: str) -> str:
    return f"volume {source}" if not os.path.isabs(source) else source
