"""Keeps a Compose service's name within its project (docs/protocol/names.md#compose-services). No I/O."""

from __future__ import annotations

from collections.abc import Sequence, Set
from typing import NamedTuple

from weave_cli.router.dns.records.table import RecordTable, fold_relative
from weave_cli.router_api.compose_services import ComposeService, is_in_project
from weave_cli.router_api.container_records import ContainerRecord


class OwnService(NamedTuple):
    """A service of the client's project."""

    project: str
    listings: Sequence[ComposeService]
    vacated_networks: Set[str] = frozenset()
    """If the service was removed: the IDs of its networks, on which any container may take over its name."""

    def admits(self, record: ContainerRecord | None) -> bool:
        """Whether the client may get this container for the service's name."""
        if record is None:
            return False
        if is_in_project(record, self.project):
            return True
        # A container of an earlier release may be a replica if it has the same service name and networks.
        networks = {endpoint.network_id for endpoint in record.endpoints}
        return not record.project and any(
            listing.name == record.service and listing.networks and networks.issuperset(listing.networks)
            for listing in self.listings
        )


def is_service_name(records: RecordTable, name: str) -> bool:
    return records.services.has_name(name) or any(
        fold_relative(member.stored.record.service) == name for member in records.find_name(name)
    )


def find_own_service(records: RecordTable, name: str, client: ContainerRecord) -> OwnService | None:
    """Return the service of this name in the client's project, if the two share a network."""
    if not client.project:
        return None
    listings = records.services.find(name, client)
    networks = {endpoint.network_id for endpoint in client.endpoints}
    # A host lists a new service only after a delay, and one with an earlier release never does.
    is_running = any(
        endpoint.network_id in networks
        and fold_relative(stored.record.service) == name
        and is_in_project(stored.record, client.project)
        for stored, endpoint in records.find_name(name)
    )
    if is_running or any(listing not in records.services.removed for listing in listings):
        return OwnService(client.project, listings)
    # Earlier listings may have networks that the service had left before its removal.
    return OwnService(client.project, listings, set(listings[-1].networks)) if listings else None
