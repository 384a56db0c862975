"""The two tables of DNS entries: those that are gossiped, and those that stay on this host. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import EntryIndex, Identity, NameEntry, find_matching


class SharedNames:
    """The gossiped entries of all peers, including tombstones. `us` is the local peer."""

    def __init__(self, us: PeerName) -> None:
        self._us = us
        self.index = EntryIndex()
        #: Only `put` and `delete` may change this.
        self.entries: dict[Identity, NameEntry] = {}
        #: Our own entries by their case-insensitive key.
        self._ours: dict[tuple[str, int, str], Identity] = {}

    def find_ours(self, hostname: str | None, container: str | None, address: int | None) -> list[NameEntry]:
        """Our live entries that match all filters. None matches everything."""
        matches = find_matching(self.entries.values(), hostname, container, address)
        return [entry for entry in matches if entry.origin == self._us and entry.is_alive]

    def find_same(self, new_entry: NameEntry) -> NameEntry | None:
        """Our entry with the same identity, ignoring the letter case of the hostname.

        Two entries that differ only in case crash Go routers, so the first spelling is kept.
        """
        exact = self.entries.get(new_entry.identity)
        if exact is not None:
            return exact
        identity = self._ours.get(new_entry.caseless)
        return None if identity is None else self.entries[identity]

    def put(self, entries: Iterable[NameEntry]) -> bool:
        """Add or replace entries; False if nothing has changed."""
        changed = [entry for entry in entries if self.entries.get(entry.identity) != entry]
        if not changed:
            return False
        for entry in changed:
            self.entries[entry.identity] = entry
            if entry.origin == self._us:
                self._ours.setdefault(entry.caseless, entry.identity)
        self.index.update(changed)
        return True

    def delete(self, removed: Collection[NameEntry]) -> None:
        for entry in removed:
            del self.entries[entry.identity]
            if self._ours.get(entry.caseless) == entry.identity:
                del self._ours[entry.caseless]
        self.index.discard(removed)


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
