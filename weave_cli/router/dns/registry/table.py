"""The table of all DNS entries, and lookups in it. No I/O.

One thread changes the table; any thread may look up names and addresses, and read `generation`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import (
    EntryIndex,
    Identity,
    NameEntry,
    find_matching,
    split_families,
    storage_order,
)
from weave_cli.router.dns.registry.filters import (
    Subnets,
    without_ambiguous,
    without_silent,
    without_unreachable,
)


class LocalNames:
    """Names on networks that exist only on this host, as from `docker network create --driver weave`.

    Other hosts may have given the same addresses to other containers, so these names are served here and
    never gossiped. A container's names for one address are either all local or all shared.
    """

    def __init__(self) -> None:
        self.index = EntryIndex()
        self._entries: dict[Identity, NameEntry] = {}
        self._subnets: dict[tuple[str, int], Cidr] = {}

    def entries(self) -> list[NameEntry]:
        return list(self._entries.values())

    def has_entry(self, identity: Identity) -> bool:
        return identity in self._entries

    def subnets(self) -> frozenset[Cidr]:
        """The subnets of the local networks that have names."""
        return frozenset(self._subnets.copy().values())

    def find_subnet(self, container: str, address: int) -> Cidr | None:
        """The subnet of an address on a local network; None for other addresses."""
        return self._subnets.get((container, address))

    def add(self, entry: NameEntry) -> None:
        """Add an entry that has a `local_subnet`. Of names that differ only in case, the first is kept."""
        assert entry.local_subnet is not None
        self._subnets[entry.container_id, entry.address] = entry.local_subnet
        known = find_matching(self._entries.values(), entry.hostname, entry.container_id, entry.address)
        if known:
            entry = known[0].revived(is_hostname=entry.is_hostname)
        self._entries[entry.identity] = entry
        self.index.update([entry])

    def remove(self, hostname: str | None, container: str | None, address: int | None) -> bool:
        """Remove the entries that match all filters; False if there are none. None matches everything."""
        removed = find_matching(self._entries.values(), hostname, container, address)
        for entry in removed:
            del self._entries[entry.identity]
        self.index.discard(removed)
        named = {(entry.container_id, entry.address) for entry in self._entries.values()}
        self._subnets = {key: subnet for key, subnet in self._subnets.items() if key in named}
        return bool(removed)


class NameTable:
    """The entries of all peers by identity, and the names that stay on this host."""

    def __init__(self, name: PeerName, default_subnet: Cidr | None) -> None:
        """Create an empty table.

        `name` is the local peer's, and `default_subnet` is that of the automatic network.
        """
        self._us = name
        self._default_subnet = default_subnet
        #: Change counter. It is incremented after the change, so a reader that checks it before a lookup
        #: never mistakes old data for current.
        self.generation = 0
        self._entries: dict[Identity, NameEntry] = {}
        #: The subnets of isolated networks that span all hosts.
        self._isolated_subnets: tuple[Cidr, ...] = ()
        self._index = EntryIndex()
        self._local = LocalNames()
        #: Our own entries by their case-insensitive key.
        self._ours: dict[tuple[str, int, str], Identity] = {}
        #: The peers that are currently unresponsive.
        self.silent: frozenset[PeerName] = frozenset()

    def entries(self) -> list[NameEntry]:
        """All entries, including tombstones, in storage order."""
        return sorted([*self._entries.values(), *self._local.entries()], key=storage_order)

    def find(self, name: str) -> Sequence[NameEntry]:
        """The live entries of an absolute name, ignoring case."""
        matches = (*self._index.find_name(name), *self._local.index.find_name(name))
        return without_ambiguous(matches, self._find_address_owners, self._us, self.silent)

    def has_descendants(self, name: str) -> bool:
        """Whether there are live entries below an absolute name."""
        return self._index.has_descendants(name) or self._local.index.has_descendants(name)

    def select(self, entries: Sequence[NameEntry], subnets: Subnets) -> list[NameEntry]:
        """Omit entries that the client cannot reach or that are on unresponsive peers, if there are others.

        `subnets` are those of the client's interfaces; empty if unknown.
        """
        families: Sequence[Sequence[NameEntry]] = split_families(entries)
        if subnets:
            # A local network may use the same subnet as the automatic one. It is then impossible to know
            # which of the two the client is on.
            local = self._local.subnets() - {self._default_subnet}
            families = [
                without_unreachable(family, subnets, local=local, isolated=self._isolated_subnets)
                for family in families
            ]
        return [entry for family in families for entry in without_silent(family, self.silent) or family]

    def _find_address_owners(self, address: int) -> Sequence[NameEntry]:
        """Return the entries that compete for an address.

        A local network may reuse addresses of the automatic network without a conflict.
        """
        shared = self._index.find_address(address)
        if self._default_subnet is not None and address in self._default_subnet.network:
            return shared
        return (*shared, *self._local.index.find_address(address))

    def reverse(self, address: int) -> str | None:
        """Return the name for an address: its container's hostname if known, otherwise its first name.

        Local networks come first.
        """
        entries = self._local.index.find_address(address) or self._index.find_address(address)
        live = [entry for entry in entries if not entry.hostname.startswith("*.")]
        if not live:
            return None
        return next((entry for entry in live if entry.is_hostname), live[0]).hostname

    def has_entry(self, identity: Identity) -> bool:
        """Whether the entry is known, live or as a tombstone."""
        return identity in self._entries or self._local.has_entry(identity)

    def find_local_subnet(self, container: str, address: int) -> Cidr | None:
        """The subnet of a container's address, if its network exists only on this host."""
        return self._local.find_subnet(container, address)

    def set_silent(self, names: frozenset[PeerName]) -> None:
        """Set the peers that are currently unresponsive."""
        if names != self.silent:
            self.silent = names
            self.generation += 1

    def set_isolated_subnets(self, subnets: Iterable[Cidr]) -> None:
        """Set the subnets of isolated networks that span all hosts."""
        wanted = tuple(subnets)
        if wanted != self._isolated_subnets:
            self._isolated_subnets = wanted
            self.generation += 1

    def _find_ours(self, hostname: str | None, container: str | None, address: int | None) -> list[NameEntry]:
        matches = find_matching(self._entries.values(), hostname, container, address)
        return [entry for entry in matches if entry.origin == self._us and entry.is_alive]

    def _find_same(self, new_entry: NameEntry) -> NameEntry | None:
        """Our entry with the same identity, ignoring the letter case of the hostname.

        Two entries that differ only in case crash Go routers, so the first spelling is kept.
        """
        exact = self._entries.get(new_entry.identity)
        if exact is not None:
            return exact
        identity = self._ours.get(new_entry.caseless)
        return None if identity is None else self._entries[identity]

    def _put(self, changed: Iterable[NameEntry]) -> None:
        changed = [entry for entry in changed if self._entries.get(entry.identity) != entry]
        if not changed:
            return
        for entry in changed:
            self._entries[entry.identity] = entry
            if entry.origin == self._us:
                self._ours.setdefault(entry.caseless, entry.identity)
        self._index.update(changed)
        self.generation += 1

    def _delete(self, removed: Collection[NameEntry]) -> None:
        if not removed:
            return
        for entry in removed:
            del self._entries[entry.identity]
            if self._ours.get(entry.caseless) == entry.identity:
                del self._ours[entry.caseless]
        self._index.discard(removed)
        self.generation += 1
