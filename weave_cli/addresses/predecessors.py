"""Remembers which address a container name had, for the next container of that name. No I/O.

Nothing is reserved: the router merely allocates released addresses last.

An address also passes on if its container is stopped and renamed, as Portainer and Compose 1.29 do before
they start the replacement. But a renamed container that is still connected keeps the address if, before the
replacement's first start, that container runs or the plugin restarts. The replacement then gets a new address
for good. An address from `--ip` is never passed on.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol

from weave_cli.net.addresses import Cidr

#: Beyond this, the oldest name is forgotten. The router holds back as many released addresses.
MAX_PREDECESSORS: Final = 1024


class Inheritance(NamedTuple):
    """The name of a starting container, and the address that the last container of that name had."""

    name: str
    cidr: Cidr


class PredecessorStore(Protocol):
    def list_predecessors(self) -> Iterable[tuple[str, Cidr]]: ...
    def save_predecessor(self, name: str, cidrs: Iterable[Cidr]) -> None: ...


class Predecessors:
    """The last address of each name in each subnet, oldest name first."""

    def __init__(self) -> None:
        self._by_name: dict[str, list[Cidr]] = {}
        self._unsaved: dict[str, None] = {}

    def load(self, store: PredecessorStore) -> None:
        for name, cidr in store.list_predecessors():
            self._by_name.setdefault(name, []).append(cidr)

    def save(self, store: PredecessorStore) -> None:
        """Write the changes. After a StoreError, the next call writes the rest."""
        for name in list(self._unsaved):
            store.save_predecessor(name, self.get(name))
            del self._unsaved[name]

    def get(self, name: str) -> list[Cidr]:
        return self._by_name.get(name, [])

    def add(self, name: str, cidr: Cidr) -> None:
        self._replace(name, [*(other for other in self.get(name) if other.subnet != cidr.subnet), cidr])
        if len(self._by_name) > MAX_PREDECESSORS:
            self._replace(next(iter(self._by_name)), [])

    def discard(self, cidr: Cidr) -> None:
        """Let no name inherit this address."""
        for name, cidrs in list(self._by_name.items()):
            if cidr in cidrs:
                self._replace(name, [other for other in cidrs if other != cidr])

    def _replace(self, name: str, cidrs: list[Cidr]) -> None:
        self._by_name.pop(name, None)
        if cidrs:
            self._by_name[name] = cidrs
        self._unsaved[name] = None
