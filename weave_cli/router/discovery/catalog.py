"""Merges the hosts' listings, and presents them as the documents of Docker's API. No I/O."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Hashable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from weave_cli.base.constants import GLOBAL_DRIVER
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.router.discovery.messages import ListedContainer, Listing
from weave_cli.router.discovery.shared_labels import select_chosen
from weave_cli.router.discovery.sites import separate_sites
from weave_cli.router.discovery.traefik_labels import Definitions, has_traefik_labels, list_services
from weave_cli.router_api.container_records import ContainerRecord, Health
from weave_cli.router_api.discovery import HOST_LABEL, ONEOFF_LABEL, ContainerDetails

Document = dict[str, Any]
#: Each host's nickname and listing.
_Listings = Sequence[tuple[str, Listing]]

_MONITORING_PREFIX: Final = "prometheus"
_STATUS_TEXTS: Final = {
    Health.NONE: "Up",
    Health.STARTING: "Up (health: starting)",
    Health.PAUSED: "Up (Paused)",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """A container whose ID is unique among all hosts."""

    id: str
    name: str
    host: str
    record: ContainerRecord
    details: ContainerDetails

    @property
    def labels(self) -> dict[str, str]:
        return {**self.details.labels, HOST_LABEL: self.host}

    @property
    def state(self) -> str:
        return "paused" if self.record.health is Health.PAUSED else "running"

    @property
    def health(self) -> Health:
        """The health in Docker's terms. A paused container is unhealthy, so that proxies skip it."""
        return Health.UNHEALTHY if self.record.health is Health.PAUSED else self.record.health


def merge_listings(
    listings: _Listings, held: _Listings = (), *, has_real_names: bool, used_labels: Set[str] = frozenset()
) -> dict[str, Container]:
    """Return all containers by ID.

    held: the last listings of hosts that do not respond. used_labels: those that Traefik's settings name.
    """
    # Sites are separated first, so that one site's container is no substitute for that of another.
    separated = _separate([*_resolve_stopping(listings, held)], used_labels, has_real_names=has_real_names)
    containers: dict[str, Container] = {}
    names: set[str] = set()
    for host, selected in _select_containers(separated[: len(listings)], separated[len(listings) :]):
        for record, details in sorted(selected, key=lambda entry: entry.record.id):
            container_id = record.id
            if container_id in containers or not re.fullmatch("[0-9a-f]{64}", container_id):
                # A cloned host has the same IDs.
                places = [(endpoint.network_id, endpoint.addresses) for endpoint in record.endpoints]
                container_id = _make_id(json.dumps([host, record.id, places]))
            name = _make_name(record, host, has_real_names=has_real_names)
            if name in names and not has_real_names:  # nicknames need not be unique
                name += f".{container_id[:12]}"
            names.add(name)
            containers[container_id] = Container(
                id=container_id, name=name, host=host, record=record, details=details
            )
    return containers


def _make_name(record: ContainerRecord, host: str, *, has_real_names: bool) -> str:
    return _clean_name(record.name) if has_real_names else qualify_name(record.name, host)


def _resolve_stopping(listings: _Listings, held: _Listings) -> Iterator[tuple[str, Listing]]:
    """Yield all listings, with only those stopping containers whose service has no other container."""
    serving = _list_serving(listings) if any(listing.stopping for _, listing in listings) else []
    served = {service for container in serving for service in _list_services(container)}
    for host, listing in listings:
        last = tuple(entry for entry in listing.stopping if not _list_services(entry) <= served)
        yield host, replace(listing, stopping=last)
    yield from ((host, replace(listing, stopping=())) for host, listing in held)


def _separate(listings: _Listings, used_labels: Set[str], *, has_real_names: bool) -> _Listings:
    separated = iter(
        separate_sites(
            (index, _make_name(record, host, has_real_names=has_real_names), details.labels)
            for index, (host, listing) in enumerate(listings)
            for record, details in (*listing.containers, *listing.stopping)
        )
    )

    def relabel(entry: ListedContainer) -> ListedContainer:
        old, new = entry.details.labels, next(separated)
        # A constraint that excludes the container must still find its label.
        if new is old or any(new.get(label) != old[label] for label in used_labels if label in old):
            return entry
        return entry._replace(details=replace(entry.details, labels=new))

    result = []
    for host, listing in listings:
        containers = tuple(map(relabel, listing.containers))
        stopping = tuple(map(relabel, listing.stopping))
        result.append((host, replace(listing, containers=containers, stopping=stopping)))
    return result


def _select_containers(listings: _Listings, held: _Listings) -> Iterator[tuple[str, list[ListedContainer]]]:
    """As in DNS, a paused or silent container stays unless another one can take its requests."""
    everything = (entry for _, listing in listings for entry in listing.containers)
    has_absent = held or any(map(_is_paused, everything))
    serving = _list_serving(listings) if has_absent else []
    served = {service for container in serving for service in _list_services(container)}
    definitions = Definitions((record.name, details.labels) for record, details in serving)

    def keep_route(entry: ListedContainer) -> ListedContainer:
        """Traefik drops the routes of a container that it finds paused, so hide the pause of a needed one."""
        if _is_paused(entry) and _is_needed(entry, served, definitions):
            return entry._replace(record=entry.record._replace(health=Health.NONE))
        return entry

    for host, listing in listings:
        yield host, [*map(keep_route, listing.containers), *listing.stopping]
    if held:
        # Short labels define no routes, and may differ between replicas. All listings have the same topic.
        chosen = partial(select_chosen, prefixes=held[0][1].topic.prefixes)
        replicas = {key for _, details in serving for key in _list_replica_keys(chosen(details))}
        for host, listing in held:
            unique = (
                entry for entry in listing.containers if not _has_replica(chosen(entry.details), replicas)
            )
            yield host, [keep_route(entry) for entry in unique if _is_needed(entry, served, definitions)]


def _is_paused(container: ListedContainer) -> bool:
    return container.record.health is Health.PAUSED


def _has_replica(details: ContainerDetails, replicas: set[Hashable]) -> bool:
    """Whether a container has a replica for another proxy than Traefik, which has no service names."""
    if not details.labels or has_traefik_labels(details.labels):
        return False
    return not replicas.isdisjoint(_list_replica_keys(details))


def _list_replica_keys(details: ContainerDetails) -> set[Hashable]:
    """The values of which replicas share at least one. All labels but Prometheus's may define routes."""
    labels = frozenset(details.labels.items())
    routing = frozenset(label for label in labels if not label[0].lower().startswith(_MONITORING_PREFIX))
    return {routing} if routing else {labels, details.image}


def _is_needed(container: ListedContainer, served: set[str], definitions: Definitions) -> bool:
    """Whether a silent or paused container has a service, route or middleware that the serving ones lack.

    Without its route, requests could match a more general one that asks for no password.
    """
    name = container.record.name
    labels = container.details.labels
    has_substitute = (
        _list_services(container) <= served
        or definitions.contradict(name, labels)
        or definitions.take_over(name, labels)
    )
    return not (has_substitute and definitions.include(name, labels))


def _list_services(container: ListedContainer) -> set[str]:
    return list_services(container.record.name, container.details.labels)


def _list_serving(listings: _Listings) -> list[ListedContainer]:
    """The containers that take requests."""
    return [
        container
        for _, listing in listings
        for container in listing.containers
        if container.record.health.is_serving and container.details.labels.get(ONEOFF_LABEL) != "True"
    ]


def qualify_name(name: str, host: str) -> str:
    """Append the host to a container's name, because Compose numbers the replicas of each host from 1."""
    return _clean_name(f"{name}.{host}")


def _clean_name(name: str) -> str:
    return re.sub(r"[^a-zA-Z0-9_.-]", "-", name)


def list_events(old: Mapping[str, Container], new: Mapping[str, Container], now: float) -> Iterator[Document]:
    """Yield the events between two states. Proxies ignore most actions, so other changes are a `start`."""
    for container_id in old.keys() - new.keys():
        yield _format_event("die", old[container_id], now)
    for container in new.values():
        before = old.get(container.id)
        if before and before.health != container.health and container.health is not Health.NONE:
            yield _format_event(f"health_status: {container.health}", container, now)
        elif before != container:
            yield _format_event("start", container, now)


def _format_event(action: str, container: Container, now: float) -> Document:
    attributes = {**container.labels, "name": container.name, "image": container.details.image}
    return {
        "Type": "container",
        "Action": action,
        "Actor": {"ID": container.id, "Attributes": attributes},
        "scope": "local",
        "time": int(now),
        "timeNano": int(now * 1e9),
    }


def format_summary(container: Container, network: str) -> Document:
    """Return an item of `GET /containers/json`."""
    ports = (port.split("/") for port in container.details.ports)
    return {
        "Id": container.id,
        "Names": [f"/{container.name}"],
        "Image": container.details.image,
        "Command": "",
        "Created": container.details.created,
        "Ports": [{"PrivatePort": int(number), "Type": protocol} for number, protocol in ports],
        "Labels": container.labels,
        "State": container.state,
        "Status": _STATUS_TEXTS.get(container.record.health, f"Up ({container.health})"),
        "HostConfig": {"NetworkMode": network},
        "NetworkSettings": {"Networks": _format_endpoints(container, network)},
        "Mounts": [],
    }


def format_inspection(container: Container, network: str) -> Document:
    """Return the response to `GET /containers/ID/json`."""
    details = container.details
    health = {} if container.health is Health.NONE else {"Health": {"Status": container.health}}
    return {
        "Id": container.id,
        "Name": f"/{container.name}",
        "Created": datetime.fromtimestamp(details.created, UTC).isoformat(),
        "State": {
            "Status": container.state,
            "Running": True,
            "Paused": container.state == "paused",
            **health,
        },
        "Config": {
            "Image": details.image,
            "Labels": container.labels,
            "ExposedPorts": {port: {} for port in details.ports},
        },
        "HostConfig": {"NetworkMode": network},
        "NetworkSettings": {
            "Ports": dict.fromkeys(details.ports),
            "Networks": _format_endpoints(container, network),
        },
        "Mounts": [],
    }


def format_network(network: str) -> Document:
    return {
        "Id": _make_id(network),
        "Name": network,
        "Driver": GLOBAL_DRIVER,
        "Scope": "global",
        "Labels": {},
    }


def _format_endpoints(container: Container, network: str) -> Document:
    addresses = [address for endpoint in container.record.endpoints for address in endpoint.addresses]
    first = {is_address6(address): format_address(address) for address in reversed(addresses)}
    return {
        network: {
            "NetworkID": _make_id(network),
            "IPAddress": first.get(False, ""),
            "GlobalIPv6Address": first.get(True, ""),
        }
    }


def _make_id(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
