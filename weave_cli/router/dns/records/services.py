"""The Compose services of all hosts, including stopped ones and those of hosts that are down. No I/O."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.router.dns.registry.entries import fold_name
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import ContainerRecord

log = logging.getLogger(__name__)

MAX_SERVICES: Final = 20_000

#: Returns the interfaces of this host's containers that may belong to a project.
_ListClients = Callable[[str], set[str]]


class ServiceTable:
    """One thread changes the table; any thread may read `removed` and call `has_name` and `find`.

    Names are in lower case.
    """

    def __init__(self) -> None:
        self.by_host: dict[PeerName, frozenset[ComposeService]] = {}
        #: Called when a host has stated its services, even unchanged ones.
        self.on_put: list[Callable[[], None]] = []
        self._by_name: Mapping[str, list[ComposeService]] = {}
        #: Removed services, with the interfaces of the clients that were running then. Otherwise
        #: `docker compose down` on one host would send them to a project on another of their networks.
        self.removed: Mapping[ComposeService, set[str]] = {}

    def has_name(self, name: str) -> bool:
        return name in self._by_name

    def find(self, name: str, client: ContainerRecord) -> list[ComposeService]:
        """The services of the client's project that have this name and share a network with it.

        Removed ones are in the order of their removal.
        """
        networks = {endpoint.network_id for endpoint in client.endpoints}
        interfaces = {endpoint.interface for endpoint in client.endpoints}
        return [
            service
            for service in self._by_name.get(name, ())
            if service.project == client.project
            and (networks.intersection(service.networks) or client.service in service.neighbours)
            and interfaces & self.removed.get(service, interfaces)
        ]

    def put(self, origin: PeerName, services: frozenset[ComposeService], list_clients: _ListClients) -> None:
        """Replace a host's services."""
        previous = self.by_host.pop(origin, frozenset())
        if sum(map(len, self.by_host.values())) + len(services) > MAX_SERVICES:
            log.warning("ignored the Compose services of %s: size limit", format_peer_name(origin))
        elif services:
            self.by_host[origin] = services
        if services != previous:
            self._reindex(previous, list_clients)
        for callback in self.on_put:
            callback()

    def _reindex(self, replaced: Iterable[ComposeService], list_clients: _ListClients) -> None:
        candidates = {**self.removed, **{service: list_clients(service.project) for service in replaced}}
        self.put_removed(
            {
                service: interfaces
                for service, interfaces in candidates.items()
                if not interfaces.isdisjoint(list_clients(service.project))
            }
        )

    def put_removed(self, candidates: Mapping[ComposeService, set[str]]) -> None:
        """Replace the removed services, leaving out those that a host lists.

        Stored ones may have returned while an earlier release was running.
        """
        current = set[ComposeService]().union(*self.by_host.values())
        removed = [entry for entry in candidates.items() if entry[0] not in current]
        self.removed = dict(removed[-MAX_SERVICES:])
        by_name: dict[str, list[ComposeService]] = {}
        for service in (*current, *self.removed):
            by_name.setdefault(fold_name(service.name), []).append(service)
        self._by_name = by_name
