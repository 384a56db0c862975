"""DNS entries, and the rules for merging two states of the same entry.

Collections of entries are dicts keyed by identity, because a message with a duplicate identity crashes Go
routers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, is_address6
from weave_cli.net.ipv6 import find_ipv4

#: (container ID, origin, address, hostname), compared case-sensitively.
Identity = tuple[str, PeerName, int, str]

#: Versions are signed 64-bit integers in Go routers.
_MAX_VERSION: Final = (1 << 63) - 1

#: Every 64th version, starting at 63, marks a container's own hostname. Other entries rarely get that far,
#: and skip these versions.
_VERSIONS_PER_HOSTNAME: Final = 64
_HOSTNAME_VERSION: Final = 63


@dataclass(frozen=True, slots=True, kw_only=True)
class NameEntry:
    """One address of a name, as announced by its origin. `version` and `tombstone` are its state.

    The version also encodes whether the name is the container's own hostname, because Go routers and older
    weave routers relay versions but drop unknown fields.
    """

    container_id: str
    """The container; `weave:expose` for a host, `weave:extern` for an external address."""
    origin: PeerName
    """The only peer that may change the entry."""
    address: int
    """The IPv4 or IPv6 address; see `is_address6`."""
    hostname: str
    """The absolute name, with the trailing dot, in the letter case in which it was registered."""
    version: int = 0
    tombstone: int = 0
    """The Unix time of the entry's removal; 0 for a live entry."""
    local_subnet: Cidr | None = None
    """The address's subnet, if its network exists only on this host. Such an entry is never sent."""

    @property
    def identity(self) -> Identity:
        return (self.container_id, self.origin, self.address, self.hostname)

    @property
    def caseless(self) -> tuple[str, int, str]:
        """A key that is equal for one origin's entries that differ only in letter case."""
        return (self.container_id, self.address, fold_name(self.hostname))

    @property
    def is_alive(self) -> bool:
        return self.tombstone == 0

    @property
    def is_hostname(self) -> bool:
        """Whether this is the container's own hostname rather than an alias."""
        return self.is_alive and self.version % _VERSIONS_PER_HOSTNAME == _HOSTNAME_VERSION

    def is_superseded_by(self, other: NameEntry) -> bool:
        """Whether `other`, which has the same identity, is newer. At equal versions a removal wins."""
        if other.version != self.version:
            return other.version > self.version
        return other.tombstone > self.tombstone

    def revived(self, *, is_hostname: bool = False) -> NameEntry:
        """Return the entry in a live state that supersedes its tombstone; unchanged if it is already live.

        `is_hostname` also marks it as the container's own hostname.
        """
        if self.is_alive and (self.is_hostname or not is_hostname):
            return self
        return replace(self, tombstone=0, version=_next_version(self.version, is_hostname=is_hostname))

    def tombstoned(self, now: float) -> NameEntry:
        """Return a tombstone that supersedes this state."""
        return replace(self, tombstone=int(now), version=_next_version(self.version))

    def superseding(self, claimed: NameEntry) -> NameEntry:
        """Return this state with a version that supersedes `claimed`, the state that other peers hold."""
        return replace(self, version=_next_version(claimed.version, is_hostname=self.is_hostname))


def _next_version(version: int, *, is_hostname: bool = False) -> int:
    """The next version that is valid for a hostname, or for an alias."""
    later = version + 1
    if is_hostname:
        later += (_HOSTNAME_VERSION - later) % _VERSIONS_PER_HOSTNAME
    elif later % _VERSIONS_PER_HOSTNAME == _HOSTNAME_VERSION:
        later += 1
    return min(later, _MAX_VERSION)


def merge_entries(*sets: Iterable[NameEntry]) -> dict[Identity, NameEntry]:
    """The newest state of every identity in any of the collections."""
    merged: dict[Identity, NameEntry] = {}
    for entries in sets:
        for entry in entries:
            known = merged.get(entry.identity)
            if known is None or known.is_superseded_by(entry):
                merged[entry.identity] = entry
    return merged


def without_case_duplicates(entries: Iterable[NameEntry]) -> list[NameEntry]:
    """Of entries that differ only in the hostname's letter case, keep one: a live one, else the first.

    Go routers sort the others into the wrong place, later duplicate them, and crash. No name is lost, as
    lookups ignore case.
    """
    chosen: dict[Identity, NameEntry] = {}
    for entry in entries:
        caseless = (entry.container_id, entry.origin, entry.address, fold_name(entry.hostname))
        duplicate = chosen.get(caseless)
        if duplicate is None or _preference(entry) < _preference(duplicate):
            chosen[caseless] = entry
    return list(chosen.values())


def _preference(entry: NameEntry) -> tuple[bool, str]:
    return (not entry.is_alive, entry.hostname)


def find_matching(
    entries: Iterable[NameEntry], hostname: str | None, container: str | None, address: int | None
) -> list[NameEntry]:
    """Entries that match all filters. None matches everything; IPv4 also matches its derived IPv6."""
    wanted = None if hostname is None else fold_name(hostname.removesuffix(".") + ".")
    return [
        entry
        for entry in entries
        if (container is None or entry.container_id == container)
        and (address is None or address in (entry.address, find_ipv4(entry.address)))
        and (wanted is None or fold_name(entry.hostname) == wanted)
    ]


def find_newer(known: Mapping[Identity, NameEntry], incoming: Iterable[NameEntry]) -> list[NameEntry]:
    """The incoming entries that `known` lacks or has in an older state."""
    return [
        entry
        for entry in incoming
        if (ours := known.get(entry.identity)) is None or ours.is_superseded_by(entry)
    ]


def split_families(entries: Iterable[NameEntry]) -> tuple[list[NameEntry], list[NameEntry]]:
    """Return (IPv4 entries, IPv6 entries)."""
    families: tuple[list[NameEntry], list[NameEntry]] = ([], [])
    for entry in entries:
        families[is_address6(entry.address)].append(entry)
    return families


def fold_name(name: str) -> str:
    """Normalize a hostname for case-insensitive comparison."""
    return name.lower()


def is_in_domain(name: str, domain: str) -> bool:
    """Whether an absolute name is the domain or below it, ignoring case."""
    folded = fold_name(name)
    suffix = fold_name(domain)
    return folded == suffix or folded.endswith("." + suffix)


def storage_order(entry: NameEntry) -> tuple[str, PeerName, str, int, str]:
    """Sort key for storage and status pages; letter case only breaks ties."""
    return (fold_name(entry.hostname), entry.origin, entry.container_id, entry.address, entry.hostname)


def wire_order(entry: NameEntry) -> tuple[str, PeerName, str, int]:
    """Sort key within a message."""
    return (entry.hostname, entry.origin, entry.container_id, entry.address)


#: These limit the memory that the ancestors of a peer's name can take.
_MAX_NAME_LENGTH: Final = 254
_MAX_INDEXED_LABELS: Final = 16


class EntryIndex:
    """Live entries by case-insensitive name and by address, in storage order.

    One thread writes and any thread may read. Values are tuples that are replaced whole, so readers need no
    lock.
    """

    def __init__(self) -> None:
        self._live: dict[str | int, tuple[NameEntry, ...]] = {}
        #: The number of live names below each name.
        self._descendants: dict[str, int] = {}

    def has_descendants(self, name: str) -> bool:
        return fold_name(name) in self._descendants

    def find_name(self, name: str) -> tuple[NameEntry, ...]:
        return self._live.get(fold_name(name), ())

    def find_address(self, address: int) -> tuple[NameEntry, ...]:
        return self._live.get(address, ())

    def update(self, changed: Iterable[NameEntry]) -> None:
        """Apply new states: add live entries and drop tombstoned ones."""
        self._replace(changed, lambda entry: entry.is_alive)

    def discard(self, removed: Iterable[NameEntry]) -> None:
        """Drop entries, whatever their state."""
        self._replace(removed, lambda entry: False)

    def _replace(self, changed: Iterable[NameEntry], is_kept: Callable[[NameEntry], bool]) -> None:
        by_key: dict[str | int, dict[Identity, NameEntry]] = {}
        for entry in changed:
            by_key.setdefault(fold_name(entry.hostname), {})[entry.identity] = entry
            by_key.setdefault(entry.address, {})[entry.identity] = entry
        for key, states in by_key.items():
            live = [entry for entry in self._live.get(key, ()) if entry.identity not in states]
            live += filter(is_kept, states.values())
            if isinstance(key, str) and bool(live) != (key in self._live):
                self._count_descendant(key, 1 if live else -1)
            if live:
                live.sort(key=storage_order)
                self._live[key] = tuple(live)
            else:
                self._live.pop(key, None)

    def _count_descendant(self, name: str, change: int) -> None:
        if len(name) > _MAX_NAME_LENGTH or name.count(".") > _MAX_INDEXED_LABELS:
            return
        while name := name.partition(".")[2]:
            if count := self._descendants.get(name, 0) + change:
                self._descendants[name] = count
            else:
                del self._descendants[name]
