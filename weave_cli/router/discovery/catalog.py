"""Merges the hosts' listings, and presents them as the documents of Docker's API. No I/O."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from weave_cli.base.names import GLOBAL_DRIVER
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.router.discovery.messages import Listing
from weave_cli.router_api.container_records import ContainerRecord, Health
from weave_cli.router_api.discovery import ContainerDetails

Document = dict[str, Any]

_HOST_LABEL: Final = "works.weave.host"
_STATUS_TEXTS: Final = {
    Health.NONE: "Up",
    Health.STARTING: "Up (health: starting)",
    Health.PAUSED: "Up (Paused)",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """A container whose ID and name are unique among all hosts."""

    id: str
    name: str
    host: str
    record: ContainerRecord
    details: ContainerDetails

    @property
    def labels(self) -> dict[str, str]:
        return {**self.details.labels, _HOST_LABEL: self.host}

    @property
    def state(self) -> str:
        return "paused" if self.record.health is Health.PAUSED else "running"

    @property
    def health(self) -> Health:
        """The health in Docker's terms. A paused container is unhealthy, so that proxies skip it."""
        return Health.UNHEALTHY if self.record.health is Health.PAUSED else self.record.health


def merge_listings(listings: Iterable[tuple[str, Listing]]) -> dict[str, Container]:
    """Return all containers by ID, given each host's nickname and listing."""
    containers: dict[str, Container] = {}
    names: set[str] = set()
    for host, listing in listings:
        for record, details in listing.containers:
            container_id = record.id
            if container_id in containers or not re.fullmatch("[0-9a-f]{64}", container_id):
                container_id = _make_id(
                    repr((host, record.id, record.endpoints))
                )  # a cloned host has the same IDs
            name = qualify_name(record.name, host)
            if name in names:  # nicknames need not be unique
                name += f".{container_id[:12]}"
            names.add(name)
            containers[container_id] = Container(
                id=container_id, name=name, host=host, record=record, details=details
            )
    return containers


def qualify_name(name: str, host: str) -> str:
    """Append the host to a container's name, because Compose numbers the replicas of each host from 1."""
    return re.sub(r"[^a-zA-Z0-9_.-]", "-", f"{name}.{host}")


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
