"""Answers of weaveDNS right after a restart of the router, before all names have come back. No I/O.

Plugin and proxy register the names of this host again, and peers gossip theirs: that takes a second or more.
Until then the names that the router had before are answered, and others are not denied.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from weave_cli.router.dns.registry.entries import Identity, fold_name
from weave_cli.router.dns.registry.reachability import Subnets
from weave_cli.router.dns.registry.registry import NameRegistry

#: Seconds after which a name that has not come back is taken to be gone.
RECOVERY_S: Final = 10.0


class RecoveringNames:
    """A registry with the names of its last run behind it; can be asked from any thread."""

    def __init__(
        self, registry: NameRegistry, former: Iterable[Identity] | None, clock: Callable[[], float]
    ) -> None:
        """former: names of the last run, host names first; None if they are lost.

        clock: seconds, of one that never goes back.
        """
        self._registry = registry
        self._clock = clock
        self._ends_at = clock() + RECOVERY_S
        self._has_lost_names = former is None
        self._former = list(former or ())
        self._missing = len(self._former)
        self._by_name: dict[str, list[Identity]] = {}
        self._by_address: dict[int, list[Identity]] = {}
        for one in self._former:
            _, _, address, name = one
            self._by_name.setdefault(fold_name(name), []).append(one)
            self._by_address.setdefault(address, []).append(one)
        self._removed: frozenset[Identity] = frozenset()
        self._is_over = False
        self._changes = 0

    @property
    def generation(self) -> int:
        """Another one for each question until all names are back, so that no answer is kept."""
        if self.is_complete():
            return self._registry.generation
        self._changes -= 1
        return self._changes

    def is_complete(self) -> bool:
        """Does a name that is not found not exist?"""
        if not self._is_over:
            is_late = self._clock() >= self._ends_at
            self._is_over = is_late or not (self._count_missing() or self._has_lost_names)
        return self._is_over

    def list_missing(self) -> list[Identity]:
        """Former names that have not come back, and maybe some that have."""
        return self._former[: self._count_missing()]

    def _count_missing(self) -> int:
        """Names at the start of the list, up to the last one that is missing."""
        count = self._missing
        while count and self._is_known(self._former[count - 1]):
            count -= 1
        # Another thread may have counted further, which it does again then.
        self._missing = count
        return count

    def remove(self, hostname: str | None, container: str | None, address: int | None) -> None:
        """Former names that match all filters will not come back; None matches everything."""
        if self._is_over:
            return
        wanted = None if hostname is None else fold_name(hostname)
        self._removed |= {
            one
            for one in self._former
            if container in (None, one[0])
            and address in (None, one[2])
            and wanted in (None, fold_name(one[3]))
        }

    def lookup(self, name: str, subnets: Subnets | None = ()) -> list[int]:
        found = self._registry.lookup(name, subnets)
        if found or self.is_complete():
            return found
        return [address for _, _, address, _ in self._without_known(self._by_name.get(fold_name(name), ()))]

    def reverse(self, address: int) -> str | None:
        found = self._registry.reverse(address)
        if found or self.is_complete():
            return found
        return next((name for *_, name in self._without_known(self._by_address.get(address, ()))), None)

    def _without_known(self, former: Iterable[Identity]) -> Iterator[Identity]:
        """What the registry knows of a name counts, also that it was removed."""
        return (one for one in former if not self._is_known(one))

    def _is_known(self, former: Identity) -> bool:
        return former in self._removed or self._registry.has_entry(former)
