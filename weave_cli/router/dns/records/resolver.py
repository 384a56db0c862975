"""Chooses the addresses that a client gets for a name (docs/protocol/names.md#choosing-addresses). No I/O."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, NamedTuple, TypeVar

from weave_cli.base.constants import EXTERN_OWNER, MESH_NETWORK, NEAREST_LABEL, PLACED_INFIX
from weave_cli.base.peer_names import PeerName
from weave_cli.net.dns_names import find_wildcard, split_name
from weave_cli.net.roles import Role
from weave_cli.router.dns.records.own_service import (
    OwnService,
    find_own_service,
    is_pinned,
    is_service_name,
    select_own,
)
from weave_cli.router.dns.records.reserved_names import TASKS_PREFIX, list_reservations
from weave_cli.router.dns.records.services import NameUse
from weave_cli.router.dns.records.table import NetworkContainer, RecordTable, fold_relative
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, Health

T = TypeVar("T")

_SHORT_ID_LENGTH: Final = 12


class _ClientNetworks(NamedTuple):
    client: Client
    endpoints: Sequence[EndpointRecord]
    #: Whether each of the client's weave interfaces is in a record.
    is_registered: bool
    record: ContainerRecord | None

    @property
    def is_pending(self) -> bool:
        """Whether the client's record is probably on the way.

        A program may send a query before the plugin has published its container's record.
        """
        return self.client.is_new and not self.is_registered

    def is_on(self, network_id: str) -> bool:
        return any(endpoint.network_id == network_id for endpoint in self.endpoints)

    def may_be_on(self, network_id: str, name: str) -> bool:
        """Whether the client is on a network under this name (any, if empty), or its record is missing."""
        return not self.is_registered or any(
            endpoint.network_id == network_id and name in ("", fold_relative(endpoint.network_name))
            for endpoint in self.endpoints
        )

    def can_reach(self, target: EndpointRecord) -> bool:
        """Whether the client may be able to reach an endpoint.

        False only if isolation is known to separate the two; other networks may have a route.
        """
        if not self.is_registered or not self.endpoints or self.is_on(target.network_id):
            return True
        return not target.is_isolated and not all(endpoint.is_isolated for endpoint in self.endpoints)


class LazyClient:
    """Identifies the client on first use. A response that did not need it is cached for all clients."""

    def __init__(self, find_client: Callable[[], Client], records: RecordTable) -> None:
        self.find_client = find_client
        self._records = records
        self.networks: _ClientNetworks | None = None

    def get(self) -> _ClientNetworks:
        if self.networks is None:
            client = self.find_client()
            groups = [self._records.find_interface(interface) for interface in client.interfaces]
            endpoints = [member.endpoint for members in groups for member in members]
            record = next((member.stored.record for members in groups for member in members), None)
            self.networks = _ClientNetworks(client, endpoints, all(groups), record)
        return self.networks

    def is_blocked(self, target: EndpointRecord) -> bool:
        """Whether the client and the target are different spokes of one network."""
        if target.role is not Role.SPOKE:
            return False
        endpoints = self.get().endpoints
        return target not in endpoints and target.is_blocked_for(endpoints)

    def conclude(self, addresses: Sequence[int] | None) -> Resolution:
        if self.networks is None:
            return Resolution(addresses)
        return Resolution(addresses, self.networks.client, addresses is None and self.networks.is_pending)


class NameResolver:
    """Combines the explicit names with the container records; can be queried from any thread."""

    def __init__(self, registry: NameRegistry, names: RecoveringNames, records: RecordTable) -> None:
        """Create a resolver for the registry's domain.

        `names` wraps `registry`.
        """
        self._registry = registry
        self._names = names
        self._records = records
        self._suffix = "." + fold_relative(registry.domain)
        records.find_domain_uses_with(self._list_domain_uses)

    @property
    def generation(self) -> int:
        """A counter that changes whenever a result may have changed, once the names are complete.

        It is read for every query, so it avoids calls.
        """
        return self._registry.generation + self._records.generation

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        """Answer as Docker does for a client on the address's created network, and otherwise as Weave Net."""
        owners = self._records.find_address(address)
        members = [member for member in owners if member.endpoint.network_name not in ("", MESH_NETWORK)]
        if not members:
            return ReverseName(self._reverse_explicit(address))
        client = LazyClient(find_client, self._records)
        name = self._reverse_scoped(address, members, client) or self._reverse_explicit(address)
        return ReverseName(name, client.get().client, client.get().is_pending)

    def _reverse_scoped(
        self, address: int, members: Sequence[NetworkContainer], client: LazyClient
    ) -> str | None:
        """NAME.NETWORK, or ID.NETWORK if the former does not lead the client back to only this container."""
        networks = {endpoint.network_id: endpoint.network_name for endpoint in client.get().endpoints}
        for stored, endpoint in (member for member in members if member.endpoint.network_id in networks):
            for label in (stored.record.name, stored.record.id[:_SHORT_ID_LENGTH]):
                name = f"{label}.{networks[endpoint.network_id]}."
                named = self._find_members(fold_relative(name), client, allows_host=False)
                if {member.stored.record.id for member in named} == {stored.record.id}:
                    return name
        return None

    def _reverse_explicit(self, address: int) -> str | None:
        """The name of an address; ID.NETWORK in the domain if other containers share its explicit name."""
        name = self._names.reverse(address)
        entries = self._names.find(name) if name else ()
        owners = {entry.container_id for entry in entries if entry.address == address}
        if any(entry.container_id not in owners for entry in entries):
            for member in self._records.find_address(address):
                if member.stored.record.id in owners and self._find_by_id(unique := _format_id_name(member)):
                    return f"{unique}{self._suffix}."
        return name

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        """Below NEAREST_LABEL, each name of the domain exists again, and prefers this host's containers."""
        name = fold_relative(question.name).removesuffix(self._suffix)
        label = name.removesuffix(NEAREST_LABEL)
        if not question.is_in_domain or label == name or label[-1:] not in ("", "."):
            return self._resolve(question, find_client)
        if not label:
            return Resolution(None, has_descendants=True)
        resolution = self._resolve(question._replace(name=f"{label}{self._suffix[1:]}."), find_client)
        if not resolution.addresses:
            return resolution
        return resolution._replace(addresses=_prefer(resolution.addresses, self._is_local))

    def _is_local(self, address: int) -> bool:
        return any(member.endpoint.interface for member in self._records.find_address(address))

    def _resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        """Resolve a question from explicit names, then network-scoped names, then wildcards."""
        client = LazyClient(find_client, self._records)
        name = fold_relative(question.name)
        if question.is_in_domain:
            name = name.removesuffix(self._suffix)
        own = None
        if self._depends_on_project(name, question):
            if client.get().is_pending:
                return client.conclude(None)
            own = self._find_own_service(name, client)
        if question.is_in_domain:
            entries = self._find_entries(question.name, own)
            if any(map(self._is_spoke, entries)) and client.get().is_pending:
                return client.conclude(None)  # the answer depends on the client's role
            if entries := [entry for entry in entries if self._is_visible(entry, name, question, client)]:
                return client.conclude(self._choose_entries(entries, question, client))
        if members := self._find_scoped(name, question, client, own):
            return client.conclude(_list_addresses(members, question))
        if not own and (members := self._find_named_with_domain(question, client)):
            return client.conclude(_list_addresses(members, question))
        if not question.is_in_domain:
            return self._resolve_missing(name, question, client)
        missing = client.conclude(None)
        if question.is_short or missing.is_pending or own:
            return missing
        if wildcard := self._find_wildcard(question.name):
            wildcard = [e for e in wildcard if not any(map(client.is_blocked, self._find_endpoints(e)))]
            return client.conclude(self._choose_entries(wildcard, question, client))
        if self._records.has_network(name) or self._registry.has_descendants(question.name):
            return missing._replace(has_descendants=True)
        return missing

    def _resolve_missing(self, name: str, question: Question, client: LazyClient) -> Resolution:
        """Decide whether a name outside the domain, for which the client gets no address, is forwarded."""
        records = self._records
        if not (question.skips_aliases and (records.find_name(name) or records.services.has_name(name))):
            for network_id, network in list_reservations(records, name):
                if client.get().may_be_on(network_id, network):
                    return client.conclude(None)._replace(is_reserved=True)
        return client.conclude(None)

    # Compose services

    def _depends_on_project(self, name: str, question: Question) -> bool:
        if not is_service_name(self._records, name):
            return any(is_pinned(member.stored.record, name) for member in self._records.find_link(name))
        # For the host, a short name that only a stopped service has may still mean a machine on the LAN.
        return not question.is_short or bool(self._records.find_name(name) or self._names.find(question.name))

    def _find_own_service(self, name: str, client: LazyClient) -> OwnService | None:
        record = client.get().record
        if record and is_pinned(record, name):
            return OwnService(record.project, ())
        if record is None or any(self._follow_links(name, client)):
            return None
        return find_own_service(self._records, name, record)

    def _list_domain_uses(self, name: str) -> Iterator[NameUse]:
        for entry in self._names.find(f"{name}{self._suffix}."):
            if record := self._records.find_record(entry.origin, entry.container_id):
                for endpoint in self._find_endpoints(entry):
                    yield NameUse(record.project, endpoint.network_id)

    # Explicit names

    def _find_entries(self, name: str, own: OwnService | None) -> Sequence[NameEntry]:
        entries = self._names.find(name)
        if not entries:  # during a relaunch, a container's record stays while its names are missing
            entries = list(filter(self._find_endpoints, self._registry.departed.find_name(name)))
        if own:
            entries = [entry for entry in entries if self._is_admitted(entry, own)]
        return self._without_ambiguous_entries(entries)

    def _is_admitted(self, entry: NameEntry, own: OwnService) -> bool:
        if entry.container_id == EXTERN_OWNER:  # the operator's, not another project's
            return True
        record = self._records.find_record(entry.origin, entry.container_id)
        if record is None:  # it may arrive later than the name, and show an unrelated project
            return False
        networks = (endpoint.network_id for endpoint in self._find_endpoints(entry))
        return own.admits(record) or own.is_succeeded_by(record, networks)

    def _find_wildcard(self, name: str) -> Sequence[NameEntry]:
        return find_wildcard(fold_relative(name), lambda other: self._names.find(f"{other}."))

    def _find_endpoints(self, entry: NameEntry) -> list[EndpointRecord]:
        record = self._records.find_record(entry.origin, entry.container_id)
        return [e for e in record.endpoints if entry.address in e.addresses] if record else []

    def _is_spoke(self, entry: NameEntry) -> bool:
        return any(endpoint.role is Role.SPOKE for endpoint in self._find_endpoints(entry))

    def _is_visible(self, entry: NameEntry, name: str, question: Question, client: LazyClient) -> bool:
        """Whether an explicit name's entry should be returned to this client.

        False for another project's `db`: the client cannot reach it, and has or had a `db` of its own.
        Outside weave's networks, a `db` on an isolated network must not hide the LAN's either.
        """
        targets = self._find_endpoints(entry)
        if any(map(client.is_blocked, targets)):
            return False
        if not targets or not (self._records.isolated_clients or any(e.is_isolated for e in targets)):
            return True
        if question.is_short and all(e.is_isolated for e in targets) and client.get().client.is_outside_weave:
            return False
        owners = self._records.find_networks(name) | self._records.find_networks(name + self._suffix)
        if owners <= {target.network_id for target in targets}:
            return True
        networks = client.get()
        if networks.is_pending:
            return any(entry.address in subnet.network for subnet in networks.client.subnets)
        return any(map(networks.can_reach, targets)) or not any(map(networks.is_on, owners))

    def _choose_entries(
        self, entries: Sequence[NameEntry], question: Question, client: LazyClient
    ) -> list[int]:
        if len(entries) > 1:
            is_shared = sum(question.wants(entry.address) for entry in entries) > 1
            subnets = client.get().client.subnets if is_shared else ()
            entries = _prefer(self._registry.select(entries, subnets), self._is_serving)
        return [entry.address for entry in entries if question.wants(entry.address)]

    def _is_serving(self, entry: NameEntry) -> bool:
        record = self._records.find_record(entry.origin, entry.container_id)
        return record is None or record.health.is_serving

    # Network-scoped names

    def _find_scoped(
        self, name: str, question: Question, client: LazyClient, own: OwnService | None
    ) -> Sequence[NetworkContainer]:
        """The containers whose addresses the client gets for a name without the domain."""
        if question.skips_aliases and (self._records.find_name(name) or self._records.find_link(name)):
            return ()
        members = self._find_members(name, client, allows_host=question.is_in_domain)
        if own:
            members = list(filter(own.admits_member, members))
        if not members and question.is_in_domain:
            members = self._find_by_id(name)
        if members:
            return _prefer(self._select_live(members), lambda member: member.stored.record.health.is_serving)
        if not name.startswith(TASKS_PREFIX):
            return ()
        name = name.removeprefix(TASKS_PREFIX)
        # A service's name has no dot. The alias example.com must not hide tasks.example.com.
        replicas = {member.stored.record.id for member in self._records.find_name(name.partition(".")[0])}
        members = self._find_members(name, client, allows_host=question.is_in_domain)
        if members and (own := self._find_own_service(name, client)):
            members = list(filter(own.admits_member, members))
        return self._select_live([member for member in members if member.stored.record.id in replicas])

    def _find_named_with_domain(self, question: Question, client: LazyClient) -> Sequence[NetworkContainer]:
        """Containers such as `--name bar.weave.local`, whose explicit name has the domain twice."""
        name = fold_relative(question.name)
        if not question.is_in_domain or not self._names.find(f"{name}{self._suffix}."):
            return ()
        if self._find_wildcard(question.name):
            return ()
        if question.is_short and not client.find_client().is_container:  # it may mean a machine on the LAN
            return ()
        return self._find_scoped(name, question, client, None)

    def _find_by_id(self, name: str) -> list[NetworkContainer]:
        """The container ID.NETWORK. It resolves for all clients, since all get it from reverse lookups."""
        if name.find(".") != _SHORT_ID_LENGTH:
            return []
        return [m for m in self._records.find_name(name[:_SHORT_ID_LENGTH]) if _format_id_name(m) == name]

    def _find_members(self, name: str, client: LazyClient, *, allows_host: bool) -> list[NetworkContainer]:
        """The containers that have this name, or NAME.NETWORK, on a network where the client reaches them."""
        if members := [m for m in self._follow_links(name, client) if not client.is_blocked(m.endpoint)]:
            return members
        members = [m for m in self._records.find_name(name) if client.get().is_on(m.endpoint.network_id)]
        for short_name, network in split_name(name):
            named = self._records.find_name(short_name)
            # A container named `www` must not make a new client wait for www.example.com.
            if named and self._records.has_network(network):
                networks = client.get()
                # Hosts may have different names for one network.
                is_host = allows_host and not networks.client.is_container
                endpoints = [member.endpoint for member in named] if is_host else networks.endpoints
                ids = {e.network_id for e in endpoints if fold_relative(e.network_name) == network}
                found = [member for member in named if member.endpoint.network_id in ids]
                record = networks.record
                members += select_own(self._records, short_name, record, found) if record else found
        return [member for member in members if not client.is_blocked(member.endpoint)]

    def _follow_links(self, name: str, client: LazyClient) -> Iterator[NetworkContainer]:
        if not self._records.has_links():
            return
        for alias, network in ((name, ""), *split_name(name)):
            for _, endpoint in self._records.find_link(alias):
                is_named = network in ("", fold_relative(endpoint.network_name))
                if is_named and endpoint.interface in client.get().client.interfaces:
                    targets = (target for link, target in endpoint.links if fold_relative(link) == alias)
                    target, pin, _ = fold_relative(next(targets)).partition(PLACED_INFIX)
                    if pin and target == alias:  # it only restricts the name to the client's project
                        continue
                    for member in self._records.find_name(target):
                        if member.endpoint.network_id == endpoint.network_id:
                            yield member

    def _without_ambiguous(self, members: Sequence[NetworkContainer]) -> list[NetworkContainer]:
        """Drop remote addresses that are also used, on another host, by a container without this name."""
        named = {member.stored.record.id for member in members}
        kept = []
        for stored, endpoint in members:
            unique = tuple(
                address
                for address in endpoint.addresses
                if not self._is_ambiguous(address, stored.origin, endpoint, named)
            )
            if unique == endpoint.addresses:
                kept.append(NetworkContainer(stored, endpoint))
            elif unique:
                kept.append(NetworkContainer(stored, endpoint._replace(addresses=unique)))
        return kept

    def _without_ambiguous_entries(self, entries: Sequence[NameEntry]) -> Sequence[NameEntry]:
        """The registry drops these too, but only if the address's other user has an explicit name."""
        named = {entry.container_id for entry in entries}
        return [
            entry
            for entry in entries
            if not any(
                self._is_ambiguous(entry.address, entry.origin, target, named)
                for target in self._find_endpoints(entry)
            )
        ]

    def _is_ambiguous(
        self, address: int, origin: PeerName, endpoint: EndpointRecord, named: Collection[str]
    ) -> bool:
        # Only this host's endpoints have an interface.
        return not endpoint.interface and any(
            other.stored.origin != origin
            and other.endpoint.shares_bridge_with(endpoint)
            and other.stored.record.id not in named
            and self._is_live(other)
            for other in self._records.find_address(address)
        )

    def _is_live(self, member: NetworkContainer) -> bool:
        return not member.stored.is_former and member.stored.origin not in self._registry.silent

    def _select_live(self, members: Sequence[NetworkContainer]) -> Sequence[NetworkContainer]:
        members = _prefer(self._without_ambiguous(members), self._is_live)
        return _prefer(members, lambda member: member.stored.record.health is not Health.STOPPING)


def _list_addresses(members: Sequence[NetworkContainer], question: Question) -> list[int]:
    # A container that shares several networks with the client must not get more requests than others.
    chosen: dict[tuple[int, str], list[int]] = {}
    for stored, endpoint in members:
        if addresses := [address for address in endpoint.addresses if question.wants(address)]:
            chosen.setdefault((stored.origin, stored.record.id), addresses)
    return [address for addresses in chosen.values() for address in addresses]


def _format_id_name(member: NetworkContainer) -> str:
    return fold_relative(f"{member.stored.record.id[:_SHORT_ID_LENGTH]}.{member.endpoint.network_name}")


def _prefer(items: Sequence[T], is_preferred: Callable[[T], bool]) -> Sequence[T]:
    """The preferred items, or all if there is none."""
    return [item for item in items if is_preferred(item)] or items
