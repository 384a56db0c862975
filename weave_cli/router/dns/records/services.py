"""The Compose services of all hosts, including stopped ones and those of hosts that are down. No I/O."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Set
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.dns.registry.entries import fold_name
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import ContainerRecord
from weave_cli.store.formats import ANY_NETWORK

log = logging.getLogger(__name__)

MAX_SERVICES: Final = 20_000
#: Beyond this, the oldest use of a name is forgotten.
MAX_USES_PER_NAME: Final = 1024


class NameUse(NamedTuple):
    """A project that has had a name on a network. An empty project stands for containers without one."""

    project: str
    network_id: str


#: Returns the interfaces of this host's containers that may belong to a project.
_ListClients = Callable[[str], set[str]]
#: Returns the uses of a name by running containers.
_ListUses = Callable[[str], set[NameUse]]


class Removal(NamedTuple):
    """What was known when a service was removed."""

    interfaces: set[str]
    """Those of the project's clients that were running on this host."""
    earlier_uses: frozenset[NameUse] = frozenset()
    """The uses of the name by other projects."""

    def list_earlier_projects(self, networks: Set[str]) -> set[str]:
        """The other projects that had used the name on any of these networks."""
        relevant = {ANY_NETWORK, *networks}
        return {use.project for use in self.earlier_uses if use.network_id in relevant}


class ServiceTable:
    """One thread changes the table; any thread may read `removed` and call `has_name` and the `find` methods.

    Names are in lower case.
    """

    def __init__(self) -> None:
        self.by_host: dict[PeerName, frozenset[ComposeService]] = {}
        #: Called when a host has stated its services, even unchanged ones, or `uses` has grown.
        self.on_put: list[Callable[[], None]] = []
        self._by_name: Mapping[str, list[ComposeService]] = {}
        #: Removed services whose clients still run. Otherwise `docker compose down` on one host would send
        #: those to another project.
        self.removed: Mapping[ComposeService, Removal] = {}
        #: The uses of each name of a listed or removed service, oldest first.
        self.uses: dict[str, tuple[NameUse, ...]] = {}

    def has_name(self, name: str) -> bool:
        return name in self._by_name

    def find_networks(self, name: str) -> set[str]:
        """The IDs of the networks on which any project has a service with this name."""
        return {network for service in self._by_name.get(name, ()) for network in service.networks}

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
            and interfaces & self.removed.get(service, Removal(interfaces)).interfaces
        ]

    def put(
        self,
        origin: PeerName,
        services: frozenset[ComposeService],
        list_clients: _ListClients,
        list_uses: _ListUses,
    ) -> None:
        """Replace a host's services."""
        previous = self.by_host.pop(origin, frozenset())
        if sum(map(len, self.by_host.values())) + len(services) > MAX_SERVICES:
            log.warning("ignored the Compose services of %s: size limit", format_peer_name(origin))
        elif services:
            self.by_host[origin] = services
        if services != previous:
            self._remove(previous - services, list_clients, list_uses)
            for service in self.by_host.get(origin, frozenset()) - previous:
                name = fold_name(service.name)
                self.add_uses(name, (NameUse(service.project, network) for network in service.networks))
                self.add_uses(name, list_uses(name))
        self._notify()

    def note_endpoint(self, names: Iterable[str], use: NameUse) -> None:
        """Note that a project's container has these names on a network."""
        for name in names:
            if self.has_name(name) and use not in self.uses.get(name, ()):
                self.add_uses(name, (use,))
                self._notify()

    def add_uses(self, name: str, uses: Iterable[NameUse]) -> None:
        """Note these uses of a name, if a service has it."""
        if self.has_name(name):
            known = dict.fromkeys((*self.uses.get(name, ()), *uses))
            self.uses[name] = tuple(known)[-MAX_USES_PER_NAME:]

    def _notify(self) -> None:
        for callback in self.on_put:
            callback()

    def _remove(
        self, services: Iterable[ComposeService], list_clients: _ListClients, list_uses: _ListUses
    ) -> None:
        candidates = dict(self.removed)
        for service in services:
            name = fold_name(service.name)
            uses = list_uses(name).union(self.uses.get(name, ()))
            earlier = (use for use in uses if use.project != service.project)
            candidates[service] = Removal(list_clients(service.project), frozenset(earlier))
        self.put_removed(
            {
                service: removal
                for service, removal in candidates.items()
                if not removal.interfaces.isdisjoint(list_clients(service.project))
            }
        )

    def put_removed(self, candidates: Mapping[ComposeService, Removal]) -> None:
        """Replace the removed services, leaving out those that a host lists.

        A removed service may have returned.
        """
        current = set[ComposeService]().union(*self.by_host.values())
        removed = [entry for entry in candidates.items() if entry[0] not in current]
        self.removed = dict(removed[-MAX_SERVICES:])
        by_name: dict[str, list[ComposeService]] = {}
        for service in (*current, *self.removed):
            by_name.setdefault(fold_name(service.name), []).append(service)
        self._by_name = by_name
        self.uses = {name: uses for name, uses in self.uses.items() if name in by_name}
