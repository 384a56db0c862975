"""The names that containers have left behind, and when those may be forwarded again. No I/O.

A name is kept until its container's host says that the container is not merely stopped. So a host that is
down, or says nothing, never causes a query to reach a public server.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Set
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.router_api.container_records import shorten_id

#: How long a name outlives its container, so that clients do not ask public DNS while it is recreated.
RELEASE_DELAY_S: Final = 40.0
#: Beyond this, the names of the container that stopped first are forgotten.
MAX_STOPPED_NAMES: Final = 16_384

#: A name in lower case, and the ID of its network.
ScopedName = tuple[str, str]
#: A host, and the short ID of one of its containers.
_Owner = tuple[PeerName, str]


class StoppedNames:
    """One thread changes the table; any thread may call `find_networks`."""

    def __init__(self) -> None:
        #: The hosts whose containers may count as stopped.
        self.hosts: set[PeerName] = set()
        self._names: dict[_Owner, frozenset[ScopedName]] = {}
        self._size = 0
        self._counts: dict[str, Counter[str]] = {}
        self._networks: dict[str, frozenset[str]] = {}
        #: Containers whose delay starts at the next `on_wake`.
        self._released: set[_Owner] = set()
        #: When the names of the other released containers are forgotten, earliest first.
        self._deadlines: dict[_Owner, float] = {}

    def find_networks(self, name: str) -> frozenset[str]:
        """The IDs of the networks on which a container has left this name behind."""
        return self._networks.get(name, frozenset())

    def list_kept(self, origin: PeerName) -> set[str]:
        """The short IDs of a host's containers that count as stopped."""
        kept = self._names.keys() - self._released - self._deadlines.keys()
        return {container for host, container in kept if host == origin}

    def add(self, origin: PeerName, container: str, names: Set[ScopedName]) -> None:
        """Keep these names, and those that the container has left behind before."""
        owner = (origin, shorten_id(container))
        known = self._names.pop(owner, frozenset())  # reinserted at the end, as the newest
        if known or names:
            self._names[owner] = known.union(names)
            self.hosts.add(origin)
        self._keep(owner)
        self._count(names - known, 1)
        while self._size > MAX_STOPPED_NAMES:
            self._forget(next(iter(self._names)))

    def release(self, origin: PeerName, container: str) -> None:
        """Forget a container's names after the delay, because it runs without them or no longer exists."""
        owner = (origin, shorten_id(container))
        if owner in self._names and owner not in self._deadlines:
            self._released.add(owner)

    def keep_only(self, origin: PeerName, stopped: Set[str]) -> None:
        """Keep the names of a host's containers that have these short IDs, and release those of the rest."""
        self.hosts.discard(origin)
        for owner in self._names:
            if owner[0] == origin and owner[1] in stopped:
                self.hosts.add(origin)
                self._keep(owner)
            elif owner[0] == origin:
                self.release(*owner)

    def next_wake(self) -> float | None:
        return 0.0 if self._released else next(iter(self._deadlines.values()), None)

    def on_wake(self, now: float) -> bool:
        """Forget the names whose delay has passed. Returns whether there were any."""
        self._deadlines.update(dict.fromkeys(self._released, now + RELEASE_DELAY_S))
        self._released.clear()
        due = [owner for owner, deadline in self._deadlines.items() if now >= deadline]
        for owner in due:
            self._forget(owner)
        return bool(due)

    def _keep(self, owner: _Owner) -> None:
        self._released.discard(owner)
        self._deadlines.pop(owner, None)

    def _forget(self, owner: _Owner) -> None:
        self._keep(owner)
        self._count(self._names.pop(owner), -1)

    def _count(self, names: Set[ScopedName], change: int) -> None:
        self._size += change * len(names)
        for name, network in names:
            counts = self._counts.setdefault(name, Counter())
            counts[network] += change
            if not counts[network]:
                del counts[network]
            if not counts:
                del self._counts[name], self._networks[name]
            elif len(counts) != len(self.find_networks(name)):
                self._networks[name] = frozenset(counts)
