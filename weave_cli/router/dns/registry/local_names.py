"""Names on networks that exist on this host only, such as those of `docker network create --driver weave`.

Other hosts may have given the same addresses to other containers, so these names are answered here and never
sent. One thread changes them; look-ups can come from others.
"""

from __future__ import annotations

from weave_cli.net.addresses import Cidr
from weave_cli.router.dns.registry.entries import Entry, EntryIndex, Identity, find_matching


class LocalNames:
    """Entries by identity. All names of a container for one address are either here or with the others."""

    def __init__(self) -> None:
        self.index = EntryIndex()
        self._entries: dict[Identity, Entry] = {}
        self._subnets: dict[tuple[str, int], Cidr] = {}

    def entries(self) -> list[Entry]:
        return list(self._entries.values())

    def has_entry(self, identity: Identity) -> bool:
        return identity in self._entries

    def subnets(self) -> frozenset[Cidr]:
        """Of the networks that have names."""
        return frozenset(self._subnets.copy().values())

    def find_subnet(self, container: str, address: int) -> Cidr | None:
        """The subnet of an address on such a network; None if the address is on no such network."""
        return self._subnets.get((container, address))

    def add(self, entry: Entry) -> None:
        """The entry has its `local_subnet`. Of two spellings of a name the first one stays."""
        assert entry.local_subnet is not None
        self._subnets[entry.container_id, entry.address] = entry.local_subnet
        known = find_matching(self._entries.values(), entry.hostname, entry.container_id, entry.address)
        if known:
            entry = known[0].revived(is_hostname=entry.is_hostname)
        self._entries[entry.identity] = entry
        self.index.update([entry])

    def remove(self, hostname: str | None, container: str | None, address: int | None) -> bool:
        """Remove the entries that match all filters; False if there are none. None matches everything."""
        gone = find_matching(self._entries.values(), hostname, container, address)
        for entry in gone:
            del self._entries[entry.identity]
        self.index.discard(gone)
        named = {(entry.container_id, entry.address) for entry in self._entries.values()}
        self._subnets = {place: subnet for place, subnet in self._subnets.items() if place in named}
        return bool(gone)
