"""Keeps a Compose service's name within its project (docs/protocol/names.md#compose-services). No I/O.

A client that is running when the service is removed stays protected until it restarts. For that name, it gets
another project's container only if that has taken the service's place (`OwnService.is_succeeded_by`). A host
that was cut off at the time may not recognize such a successor.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Set
from typing import NamedTuple

from weave_cli.base.constants import PLACED_INFIX
from weave_cli.router.dns.records.table import NetworkContainer, RecordTable, fold_relative
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import ContainerRecord


class OwnService(NamedTuple):
    """A service of the client's project."""

    project: str
    listings: Sequence[ComposeService]
    is_removed: bool = False
    #: If the service was removed: the IDs of its networks, on which a successor may take over its name.
    vacated_networks: Set[str] = frozenset()
    #: If the service was removed: the projects that had used its name on its networks or the client's.
    earlier_projects: Set[str] = frozenset()

    def is_succeeded_by(self, record: ContainerRecord, networks: Iterable[str]) -> bool:
        """Whether a container that has the name on these networks has taken the removed service's place."""
        return record.project not in self.earlier_projects and not self.vacated_networks.isdisjoint(networks)

    def admits_member(self, member: NetworkContainer) -> bool:
        record = member.stored.record
        return self.admits(record) or self.is_succeeded_by(record, (member.endpoint.network_id,))

    def admits(self, record: ContainerRecord) -> bool:
        """Whether the client may get this container for the service's name."""
        return record.project == self.project


def is_service_name(records: RecordTable, name: str) -> bool:
    return records.services.has_name(name) or any(
        fold_relative(member.stored.record.service) == name for member in records.find_name(name)
    )


def is_pinned(client: ContainerRecord, name: str) -> bool:
    """Whether a link from `weave place` keeps this name, even an alias, within the client's project."""
    links = (link for endpoint in client.endpoints for link in endpoint.links)
    return any(PLACED_INFIX in target and fold_relative(alias) == name for alias, target in links)


def find_own_service(records: RecordTable, name: str, client: ContainerRecord) -> OwnService | None:
    """Return the service of this name in the client's project, if the two share a network."""
    if not client.project:
        return None
    listings = records.services.find(name, client)
    networks = {endpoint.network_id for endpoint in client.endpoints}
    # A host lists a new service only after a delay.
    is_running = any(
        endpoint.network_id in networks
        and fold_relative(stored.record.service) == name
        and stored.record.project == client.project
        for stored, endpoint in records.find_name(name)
    )
    removed = records.services.removed
    if is_running or any(listing not in removed for listing in listings):
        return OwnService(client.project, listings)
    if not listings:
        return None
    # Earlier listings may have networks that the service had left before its removal.
    last = listings[-1]
    return OwnService(
        client.project,
        listings,
        is_removed=True,
        vacated_networks=set(last.networks),
        # A name in the domain also resolves from outside its network.
        earlier_projects=removed[last].list_earlier_projects(networks.union(last.networks)),
    )


def select_own(
    records: RecordTable, name: str, client: ContainerRecord, members: list[NetworkContainer]
) -> list[NetworkContainer]:
    """Select among the matches of NAME.NETWORK. It may mean another project if ours has no NAME there."""
    if all(member.stored.record.project == client.project for member in members):
        return members
    networks = {member.endpoint.network_id for member in members}
    endpoints = tuple(endpoint for endpoint in client.endpoints if endpoint.network_id in networks)
    # Without its service name, the client is no neighbour on networks of other drivers.
    own = find_own_service(records, name, client._replace(service="", endpoints=endpoints))
    return list(filter(own.admits_member, members)) if own else members


class HiddenContainer(NamedTuple):
    """A container that a client does not get for a name, because its own service had that name."""

    client: ContainerRecord
    name: str
    container: ContainerRecord


def list_hidden_containers(records: RecordTable, domain: str) -> Iterator[HiddenContainer]:
    """Yield one for each client of this host that gets no container for a removed service's name."""
    clients = {
        (member.stored.record, fold_relative(service.name))
        for service, removal in records.services.removed.items()
        for interface in removal.interfaces
        for member in records.find_interface(interface)
    }
    for client, name in sorted(clients, key=lambda pair: (pair[0].name, pair[1])):
        own = find_own_service(records, name, client)
        if own is None or not own.is_removed or _has_link(client, name):
            continue
        networks = {endpoint.network_id for endpoint in client.endpoints}
        members = [
            member
            for member in (*records.find_name(name), *records.find_name(f"{name}.{fold_relative(domain)}"))
            if member.endpoint.network_id in networks and not member.endpoint.is_blocked_for(client.endpoints)
        ]
        # Docker answers for the containers of this host, which have an interface.
        if members and not any(own.admits_member(member) or member.endpoint.interface for member in members):
            yield HiddenContainer(client, name, members[0].stored.record)


def _has_link(client: ContainerRecord, name: str) -> bool:
    return any(fold_relative(alias) == name for endpoint in client.endpoints for alias, _ in endpoint.links)
