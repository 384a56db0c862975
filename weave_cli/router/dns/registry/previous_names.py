"""Serves names right after a router restart, before all of them are registered again. No I/O.

The plugin and the proxy re-register this host's names, and peers gossip theirs, which takes a second or more.
Until then the previous run's names are served, and unknown names do not get NXDOMAIN.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from weave_cli.net.ipv6 import find_ipv4
from weave_cli.router.dns.registry.entries import Identity, NameEntry, fold_name
from weave_cli.router.dns.registry.registry import NameRegistry

#: Seconds after which a name that has not returned is considered gone.
RECOVERY_S: Final = 10.0


class RecoveringNames:
    """A registry that falls back to the previous run's names; can be queried from any thread."""

    def __init__(
        self, registry: NameRegistry, former: Iterable[Identity] | None, clock: Callable[[], float]
    ) -> None:
        """Index the names to serve until the registry has recovered.

        `former` are the previous run's names, hostnames first, or None if lost. `clock` is monotonic.
        """
        self._registry = registry
        self._clock = clock
        self._ends_at = clock() + RECOVERY_S
        self._has_lost_names = former is None
        self._former = list(former or ())
        self._missing = len(self._former)
        self._by_name: dict[str, list[Identity]] = {}
        self._by_address: dict[int, list[Identity]] = {}
        for identity in self._former:
            _, _, address, name = identity
            self._by_name.setdefault(fold_name(name), []).append(identity)
            if not name.startswith("*."):
                self._by_address.setdefault(address, []).append(identity)
        self._removed: frozenset[Identity] = frozenset()
        self._is_over = False

    def is_complete(self) -> bool:
        """Whether recovery is over, so that a name that is not found does not exist. Once true, it stays so.

        Until then, results change with time and with `remove`, so they must not be cached.
        """
        if not self._is_over:
            is_late = self._clock() >= self._ends_at
            self._is_over = is_late or not (self._count_missing() or self._has_lost_names)
        return self._is_over

    def list_missing(self) -> list[Identity]:
        """The former names that have not returned, and possibly some that have."""
        return self._former[: self._count_missing()]

    def _count_missing(self) -> int:
        """The length of the list's prefix that ends with the last missing name."""
        count = self._missing
        while count and self._is_known(self._former[count - 1]):
            count -= 1
        # This may overwrite another thread's lower count, which is then simply recomputed.
        self._missing = count
        return count

    def remove(self, hostname: str | None, container: str | None, address: int | None) -> None:
        """Stop serving the former names that match all filters, as in `find_matching`."""
        if self._is_over:
            return
        wanted = None if hostname is None else fold_name(hostname)
        self._removed |= {
            identity
            for identity in self._former
            if container in (None, identity[0])
            and address in (None, identity[2], find_ipv4(identity[2]))
            and wanted in (None, fold_name(identity[3]))
        }

    def find(self, name: str) -> Sequence[NameEntry]:
        result = self._registry.find(name)
        if result or self.is_complete():
            return result
        former = self._without_known(self._by_name.get(fold_name(name), ()))
        return [
            NameEntry(container_id=container, origin=origin, address=address, hostname=hostname)
            for container, origin, address, hostname in former
        ]

    def reverse(self, address: int) -> str | None:
        result = self._registry.reverse(address)
        if result or self.is_complete():
            return result
        return next((name for *_, name in self._without_known(self._by_address.get(address, ()))), None)

    def _without_known(self, former: Iterable[Identity]) -> Iterator[Identity]:
        """Yield the former names that the registry does not know.

        The registry's state of a name takes precedence, including a tombstone.
        """
        return (identity for identity in former if not self._is_known(identity))

    def _is_known(self, former: Identity) -> bool:
        return former in self._removed or self._registry.has_entry(former)
