"""The containers that the plugin has yet to start, and when each is due for its next attempt. No I/O."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.engine.restarts.failed_starts import FailedContainer
from weave_cli.engine.restarts.start_order import list_keys

_FIRST_DELAY_S: Final = 1.0
_MAX_DELAY_S: Final = 60.0


@dataclass(slots=True)
class _Entry:
    container: FailedContainer
    due_at: float = -math.inf
    backoff: Backoff = field(default_factory=lambda: Backoff(_FIRST_DELAY_S, _MAX_DELAY_S))


class WaitingList:
    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        self._busy: Set[str] = frozenset()

    def __contains__(self, container_id: str) -> bool:
        return container_id in self._entries

    def update(self, wanted: Iterable[FailedContainer], busy: Set[str]) -> None:
        """Take the result of a check. The busy IDs that it has skipped stay listed, but are not due."""
        known = self._entries
        self._entries = {key: entry for key, entry in known.items() if key in busy}
        self._busy = busy
        for container in wanted:
            entry = self._entries[container.id] = known.get(container.id) or _Entry(container)
            entry.container = container

    def remove(self, container_id: str) -> None:
        del self._entries[container_id]

    def postpone(self, container_id: str, now: float) -> None:
        """Record a failed attempt, if the container is still listed."""
        if entry := self._entries.get(container_id):
            entry.due_at = now + entry.backoff.take()

    def postpone_all(self, now: float) -> None:
        for container_id in self._entries:
            self.postpone(container_id, now)

    def reset_delays(self) -> None:
        self._entries = {key: _Entry(entry.container) for key, entry in self._entries.items()}

    def list_names(self) -> set[str]:
        return {entry.container.name for entry in self._entries.values()}

    def list_fingerprints(self) -> set[str]:
        return {entry.container.fingerprint for entry in self._entries.values()}

    def list_due(self, now: float) -> list[FailedContainer]:
        return [entry.container for entry in self._list_unblocked() if entry.due_at <= now]

    def list_due_times(self) -> list[float]:
        return [entry.due_at for entry in self._list_unblocked()]

    def _list_unblocked(self) -> Iterator[_Entry]:
        """Yield the containers that need no other one of the list."""
        keys = list_keys(entry.container for entry in self._entries.values())
        for container_id, entry in self._entries.items():
            if container_id not in self._busy and entry.container.needs.isdisjoint(keys):
                yield entry
