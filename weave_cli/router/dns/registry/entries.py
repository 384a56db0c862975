"""DNS entries, and the rules for merging two states of one entry.

Collections of entries are dicts by identity, so that no identity occurs twice: a message with a duplicate
crashes Go routers.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Hashable, Iterable, Mapping
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Final, Generic, TypeVar

from weave_cli.base.names import EXTERN_OWNER, PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipv6 import find_ipv4

#: (container id, origin, address, hostname), compared case-sensitively.
Identity = tuple[str, PeerName, int, str]

#: Go routers keep versions in 64 signed bits.
_HIGHEST_VERSION: Final = (1 << 63) - 1

#: Every 64th version, from 63 on, is for the host names of containers. Other entries seldom get that far, and
#: leave it out.
_VERSIONS_PER_HOSTNAME: Final = 64
_HOSTNAME_VERSION: Final = 63


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """An address of a name, as its origin announced it. Version and tombstone are its state.

    The version also says if the name is the container's own host name: Go routers and earlier releases pass
    versions on, but no fields that they do not know.
    """

    container_id: str
    """The container; `weave:expose` for a host, `weave:extern` for addresses outside."""
    origin: PeerName
    """The only peer that may change the entry."""
    address: int
    """Of either family; see `is_address6`."""
    hostname: str
    """Absolute, with the final dot, in the case in which it was registered."""
    version: int = 0
    tombstone: int = 0
    """0, or the Unix time of its removal."""
    local_subnet: Cidr | None = None
    """Of the address, if its network exists on this host only. Such an entry is never sent."""

    @property
    def identity(self) -> Identity:
        return (self.container_id, self.origin, self.address, self.hostname)

    @property
    def caseless(self) -> tuple[str, int, str]:
        """The same for all spellings of a name of one origin."""
        return (self.container_id, self.address, fold_name(self.hostname))

    @property
    def is_alive(self) -> bool:
        return self.tombstone == 0

    @property
    def is_hostname(self) -> bool:
        """Is it the container's own host name? Its other names are aliases."""
        return self.is_alive and self.version % _VERSIONS_PER_HOSTNAME == _HOSTNAME_VERSION

    def is_overruled_by(self, other: Entry) -> bool:
        """Whether `other`, of the same identity, is newer. With equal versions a removal wins."""
        if other.version != self.version:
            return other.version > self.version
        return other.tombstone > self.tombstone

    def revived(self, *, is_hostname: bool = False) -> Entry:
        """The entry alive, with a version that overrides the tombstone; itself if it is alive.

        is_hostname: it is the container's own host name, from now on if that was not known before.
        """
        if self.is_alive and (self.is_hostname or not is_hostname):
            return self
        return replace(self, tombstone=0, version=_after(self.version, is_hostname=is_hostname))

    def buried(self, now: float) -> Entry:
        """The entry as removed now, with a version that overrides the living state."""
        return replace(self, tombstone=int(now), version=_after(self.version))

    def asserted_over(self, claimed: Entry) -> Entry:
        """Our state with a version that overrides `claimed`, which others believe of our entry."""
        return replace(self, version=_after(claimed.version, is_hostname=self.is_hostname))


def _after(version: int, *, is_hostname: bool = False) -> int:
    """The next higher version that a host name, or any other entry, may have."""
    later = version + 1
    if is_hostname:
        later += (_HOSTNAME_VERSION - later) % _VERSIONS_PER_HOSTNAME
    elif later % _VERSIONS_PER_HOSTNAME == _HOSTNAME_VERSION:
        later += 1
    return min(later, _HIGHEST_VERSION)


def merge_entries(*sets: Iterable[Entry]) -> dict[Identity, Entry]:
    """The newest state of every identity in any of the collections."""
    merged: dict[Identity, Entry] = {}
    for entries in sets:
        for entry in entries:
            known = merged.get(entry.identity)
            if known is None or known.is_overruled_by(entry):
                merged[entry.identity] = entry
    return merged


def without_twins(entries: Iterable[Entry]) -> list[Entry]:
    """Of entries that differ only in the case of the host name, one: a living one, or else the first.

    Go routers sort the other one into the wrong place, later duplicate it, and crash. No name is lost, as
    lookups ignore case.
    """
    chosen: dict[Identity, Entry] = {}
    for entry in entries:
        caseless = (entry.container_id, entry.origin, entry.address, fold_name(entry.hostname))
        twin = chosen.get(caseless)
        if twin is None or _preference(entry) < _preference(twin):
            chosen[caseless] = entry
    return list(chosen.values())


def _preference(entry: Entry) -> tuple[bool, str]:
    return (not entry.is_alive, entry.hostname)


def find_matching(
    entries: Iterable[Entry], hostname: str | None, container: str | None, address: int | None
) -> list[Entry]:
    """Entries that match all filters; None matches everything, and an address those derived from it."""
    wanted = None if hostname is None else fold_name(hostname.removesuffix(".") + ".")
    return [
        entry
        for entry in entries
        if (container is None or entry.container_id == container)
        and (address is None or address in (entry.address, find_ipv4(entry.address)))
        and (wanted is None or fold_name(entry.hostname) == wanted)
    ]


def find_news(known: Mapping[Identity, Entry], incoming: Iterable[Entry]) -> list[Entry]:
    """Entries that `known` does not have, or has in an older state."""
    return [
        entry
        for entry in incoming
        if (ours := known.get(entry.identity)) is None or ours.is_overruled_by(entry)
    ]


def without_silent(entries: Iterable[Entry], silent: Container[PeerName]) -> list[Entry]:
    """Entries without the containers, and addresses of the host itself, of peers that do not respond."""
    return [entry for entry in entries if entry.container_id == EXTERN_OWNER or entry.origin not in silent]


def fold_name(name: str) -> str:
    """A host name without differences of case, for comparisons."""
    return name.lower()


def is_in_domain(name: str, domain: str) -> bool:
    """Whether an absolute name is the domain or below it; case does not matter."""
    folded, suffix = fold_name(name), fold_name(domain)
    return folded == suffix or folded.endswith("." + suffix)


def storage_order(entry: Entry) -> tuple[str, PeerName, str, int, str]:
    """Order for storage and status pages; the spelling decides between names that differ in case only."""
    return (fold_name(entry.hostname), entry.origin, entry.container_id, entry.address, entry.hostname)


def wire_order(entry: Entry) -> tuple[str, PeerName, str, int]:
    """Order within a message."""
    return (entry.hostname, entry.origin, entry.container_id, entry.address)


Key = TypeVar("Key", bound=Hashable)


class LivingIndex(Generic[Key]):
    """Living entries by the key that `key_of` returns, in storage order; other threads may read.

    One thread writes. Values are tuples that are replaced as a whole, so readers need no lock.
    """

    def __init__(self, key_of: Callable[[Entry], Key]) -> None:
        self._key_of = key_of
        self._living: dict[Key, tuple[Entry, ...]] = {}

    def find(self, key: Key) -> tuple[Entry, ...]:
        """The entries of a key; can be called from any thread."""
        return self._living.get(key, ())

    def update(self, changed: Iterable[Entry]) -> None:
        """Apply new states: living entries are found from now on, removed ones are not."""
        self._replace(changed, lambda entry: entry.is_alive)

    def discard(self, gone: Iterable[Entry]) -> None:
        """Drop entries, living or removed."""
        self._replace(gone, lambda entry: False)

    def _replace(self, changed: Iterable[Entry], is_kept: Callable[[Entry], bool]) -> None:
        by_key: dict[Key, dict[Identity, Entry]] = {}
        for entry in changed:
            by_key.setdefault(self._key_of(entry), {})[entry.identity] = entry
        for key, states in by_key.items():
            living = [entry for entry in self.find(key) if entry.identity not in states]
            living += filter(is_kept, states.values())
            if living:
                living.sort(key=storage_order)
                self._living[key] = tuple(living)
            else:
                self._living.pop(key, None)


class EntryIndex:
    """Living entries by name, whatever its case, and by address."""

    def __init__(self) -> None:
        self._by_name: LivingIndex[str] = LivingIndex(lambda entry: fold_name(entry.hostname))
        self._by_address: LivingIndex[int] = LivingIndex(attrgetter("address"))

    def find_name(self, name: str) -> tuple[Entry, ...]:
        return self._by_name.find(fold_name(name))

    def find_address(self, address: int) -> tuple[Entry, ...]:
        return self._by_address.find(address)

    def update(self, changed: Collection[Entry]) -> None:
        """Apply new states."""
        self._by_name.update(changed)
        self._by_address.update(changed)

    def discard(self, gone: Collection[Entry]) -> None:
        """Drop entries, living or removed."""
        self._by_name.discard(gone)
        self._by_address.discard(gone)
