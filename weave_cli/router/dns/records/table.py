"""The container records of all hosts, indexed for lookups. No I/O.

One thread changes the table; any thread may use the `find` and `has` methods, and the counters. Index
values are tuples that are replaced whole, so readers need no lock.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.records.services import NameUse, ServiceTable
from weave_cli.router.dns.records.stopped_names import ScopedName, StoppedNames
from weave_cli.router.dns.registry.entries import fold_name
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord

#: The networks of this many names are remembered after their containers have stopped.
MAX_FORMER_NAMES: Final = 4096
_MAX_FORMER_NETWORKS: Final = 64


class StoredRecord(NamedTuple):
    origin: PeerName
    record: ContainerRecord
    #: The length of its encoding; 0 for a former record, which counts towards no limit.
    size: int = 0
    #: Whether the record predates a router restart or a disconnection, and is still unconfirmed.
    is_former: bool = False


class NetworkContainer(NamedTuple):
    """A container on one network."""

    stored: StoredRecord
    endpoint: EndpointRecord


class _MemberIndex:
    def __init__(self, list_keys: Callable[[EndpointRecord], Iterable[str]]) -> None:
        self._list_keys = list_keys
        self.members: dict[str, tuple[NetworkContainer, ...]] = {}
        #: The keys with more than one member.
        self.repeated: set[str] = set()

    def replace(self, old: StoredRecord | None, new: StoredRecord | None) -> None:
        added = self._group(new)
        for key in added.keys() | self._group(old).keys():
            kept = [member for member in self.members.get(key, ()) if member.stored is not old]
            if members := (*kept, *added.get(key, ())):
                self.members[key] = members
            else:
                del self.members[key]
            if len(members) > 1:
                self.repeated.add(key)
            else:
                self.repeated.discard(key)

    def _group(self, stored: StoredRecord | None) -> dict[str, list[NetworkContainer]]:
        groups: dict[str, list[NetworkContainer]] = {}
        if stored is not None:
            for endpoint in stored.record.endpoints:
                member = NetworkContainer(stored, endpoint)
                for key in set(self._list_keys(endpoint)) - {""}:
                    groups.setdefault(key, []).append(member)
        return groups


class RecordTable:
    """The container records of all hosts, indexed for lookups.

    Names passed to the `find` methods are in lower case and have no trailing dot.
    """

    def __init__(self) -> None:
        #: Change counter; it is incremented after the change.
        self.generation = 0
        #: The sum of the records' sizes.
        self.size = 0
        #: The number of this host's endpoints on isolated networks.
        self.isolated_clients = 0
        #: Called after each change while an address is in more than one record.
        self.on_repeated: list[Callable[[], None]] = []
        self.services = ServiceTable()
        self.stopped = StoppedNames()
        self._list_inherited_interfaces: Callable[[], Iterable[str]] = tuple
        self._list_domain_uses: Callable[[str], Iterable[NameUse]] = lambda _: ()
        self._records: dict[PeerName, dict[str, StoredRecord]] = {}
        self._sizes = Counter[PeerName]()
        self._networks = Counter[str]()
        self._former_networks: dict[str, frozenset[str]] = {}
        self._by_name = _MemberIndex(lambda endpoint: map(fold_relative, endpoint.names))
        self._by_address = _MemberIndex(lambda endpoint: map(str, endpoint.addresses))
        # Only this host's endpoints have an interface and links.
        self._by_interface = _MemberIndex(lambda endpoint: (endpoint.interface,))
        self._by_link = _MemberIndex(lambda endpoint: (fold_relative(alias) for alias, _ in endpoint.links))

    def expect_records_for(self, list_interfaces: Callable[[], Iterable[str]]) -> None:
        """Set the function that lists the interfaces of containers that have run since before the router."""
        self._list_inherited_interfaces = list_interfaces

    def find_domain_uses_with(self, list_uses: Callable[[str], Iterable[NameUse]]) -> None:
        """Set the function that lists the uses of a name in the domain, given without the domain."""
        self._list_domain_uses = list_uses

    def __iter__(self) -> Iterator[StoredRecord]:
        return (stored for records in self._records.values() for stored in records.values())

    def records_of(self, origin: PeerName) -> Mapping[str, StoredRecord]:
        """A host's records by container ID."""
        return self._records.get(origin, {})

    def size_of(self, origin: PeerName) -> int:
        return self._sizes[origin]

    def find_record(self, origin: PeerName, container: str) -> ContainerRecord | None:
        stored = self.records_of(origin).get(container)
        return None if stored is None else stored.record

    def find_name(self, name: str) -> tuple[NetworkContainer, ...]:
        return self._by_name.members.get(name, ())

    def find_networks(self, name: str) -> set[str]:
        """The IDs of the networks on which a container has this name, or has had it."""
        current = {member.endpoint.network_id for member in self.find_name(name)}
        return current.union(self._former_networks.get(name, ()))

    def find_address(self, address: int) -> tuple[NetworkContainer, ...]:
        return self._by_address.members.get(str(address), ())

    def list_repeated_addresses(self) -> list[int]:
        """The addresses that are in more than one record. Only for the thread that changes the table."""
        return list(map(int, self._by_address.repeated))

    def find_interface(self, interface: str) -> tuple[NetworkContainer, ...]:
        return self._by_interface.members.get(interface, ())

    def find_link(self, alias: str) -> tuple[NetworkContainer, ...]:
        """The containers that have a link with this alias."""
        return self._by_link.members.get(alias, ())

    def has_links(self) -> bool:
        return bool(self._by_link.members)

    def has_network(self, name: str) -> bool:
        return name in self._networks

    def put(self, stored: StoredRecord) -> None:
        records = self._records.setdefault(stored.origin, {})
        old = records.get(stored.record.id)
        if old != stored:
            records[stored.record.id] = stored
            self._reindex(old, stored)
            for endpoint in stored.record.endpoints:
                # A hostname such as db.weave.local competes with a service `db` too.
                names = {fold_name(name.partition(".")[0]) for name in endpoint.names}
                self.services.note_endpoint(names, NameUse(stored.record.project, endpoint.network_id))

    def remove(self, origin: PeerName, container: str) -> None:
        records = self._records.get(origin, {})
        if (old := records.pop(container, None)) is not None:
            self._reindex(old, None)
            if not records:
                del self._records[origin], self._sizes[origin]

    def put_services(self, origin: PeerName, services: frozenset[ComposeService]) -> None:
        clients: dict[str, set[str]] = {}
        for interface, members in self._by_interface.members.items():
            clients.setdefault(members[0].stored.record.project, set()).add(interface)
        # After a restart of the router, the records of running containers may arrive later than this.
        unrecorded = set(self._list_inherited_interfaces()).difference(self._by_interface.members)
        self.services.put(
            origin, services, lambda project: unrecorded.union(clients.get(project, ())), self._list_uses
        )
        self.generation += 1

    def _list_uses(self, name: str) -> set[NameUse]:
        members = self.find_name(name)
        uses = {NameUse(stored.record.project, endpoint.network_id) for stored, endpoint in members}
        return uses.union(self._list_domain_uses(name))

    def _reindex(self, old: StoredRecord | None, new: StoredRecord | None) -> None:
        if old is not None:
            self._remember(old.record)
            if (lost := _list_names(old) - _list_names(new)) or new is None:
                self.stopped.add(old.origin, old.record.id, lost)
        if new is not None:
            self.stopped.release(new.origin, new.record.id)
        for index in (self._by_name, self._by_address, self._by_interface, self._by_link):
            index.replace(old, new)
        for stored, sign in ((new, 1), (old, -1)):
            if stored is not None:
                self.size += sign * stored.size
                self._sizes[stored.origin] += sign * stored.size
                for endpoint in stored.record.endpoints:
                    self._count(endpoint, sign)
        self.generation += 1
        for callback in self.on_repeated if self._by_address.repeated else ():
            callback()

    def _remember(self, record: ContainerRecord) -> None:
        former = self._former_networks
        for endpoint in record.endpoints:
            for name in map(fold_relative, endpoint.names):
                networks = former.pop(name, frozenset())  # reinserted at the end, as the newest
                former[name] = frozenset((endpoint.network_id, *islice(networks, _MAX_FORMER_NETWORKS - 1)))
        for name in list(islice(former, max(len(former) - MAX_FORMER_NAMES, 0))):
            del former[name]

    def _count(self, endpoint: EndpointRecord, change: int) -> None:
        if endpoint.is_isolated and endpoint.interface:
            self.isolated_clients += change
        network = fold_relative(endpoint.network_name)
        self._networks[network] += change
        if not self._networks[network]:
            del self._networks[network]


def _list_names(stored: StoredRecord | None) -> set[ScopedName]:
    endpoints = stored.record.endpoints if stored else ()
    return {(fold_relative(name), endpoint.network_id) for endpoint in endpoints for name in endpoint.names}


def fold_relative(name: str) -> str:
    """Normalize a name for the table: lower case, without a trailing dot."""
    return fold_name(name).removesuffix(".")
