"""The part of the router's report about weaveDNS, and the join of its names and containers. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NotRequired, TypedDict

from weave_cli.base.constants import MESH_NETWORK
from weave_cli.router_api.container_records import ContainerData, Health


class DnsEntry(TypedDict):
    """A name record, tombstones included."""

    Hostname: str
    Origin: str
    ContainerID: str
    Address: str
    Version: int
    Tombstone: int


class DnsContainer(ContainerData):
    """The record of a container on any host; `Origin` is the host's peer name."""

    Origin: str


class DnsService(TypedDict):
    """A Compose service of which the host `Origin` has a container, running or not."""

    Origin: str
    Project: str
    Service: str
    Networks: list[str]


class HiddenContainer(TypedDict):
    """A container of `Project` that this host's `Client` does not get for its removed `Service`."""

    Client: str
    Service: str
    Container: str
    Project: str


class DnsNetwork(TypedDict):
    """A network of `--only-networks`, as this host has accepted it."""

    Name: str
    Key: str
    Subnets: list[str]


class Dns(TypedDict):
    """weaveDNS's part of a report."""

    Domain: str
    Upstream: list[str]
    Address: str
    SparePort: NotRequired[int]
    """The port of the sockets, if the firewall redirects the queries for `Address` to it."""
    Error: NotRequired[str]
    """Why weaveDNS does not respond."""
    TTL: int
    Entries: list[DnsEntry] | None
    Containers: NotRequired[list[DnsContainer]]
    """The container records."""
    FormerContainers: NotRequired[list[DnsContainer]]
    """The last records of routers that have left or just restarted; present only if there are any."""
    Services: NotRequired[list[DnsService]]
    HiddenContainers: NotRequired[list[HiddenContainer]]
    ListedNetworks: NotRequired[list[DnsNetwork]]
    """Only on a host with `--only-networks`."""


def list_live_names(dns: Dns) -> Iterator[DnsEntry]:
    """Yield the DNS entries that are not tombstones."""
    return (entry for entry in dns["Entries"] or () if not entry["Tombstone"])


_SHORT_ID_LENGTH = 12


#: Host, container ID, address.
Key = tuple[str, str, str]


@dataclass(slots=True, kw_only=True)
class NamedAddress:
    """One address of a container. Texts are empty if unknown, as on hosts with Weave Net."""

    network: str = ""
    service: str = ""
    health: str = ""
    """The container's health; empty if it is unknown, or for a running one without a health check."""
    names: list[str] = field(default_factory=list)
    """Names in the domain, then the other names on its network."""


def map_named_addresses(dns: Dns) -> dict[Key, NamedAddress]:
    rows: dict[Key, NamedAddress] = {}
    for entry in list_live_names(dns):
        row = rows.setdefault((entry["Origin"], entry["ContainerID"], entry["Address"]), NamedAddress())
        row.names.append(entry["Hostname"].rstrip("."))
    containers = {(record["Origin"], record["ContainerID"]): record for record in dns.get("Containers", ())}
    domain = dns["Domain"].rstrip(".")
    for (origin, container_id), record in containers.items():
        for endpoint in record["Endpoints"]:
            for address in endpoint["Addresses"]:
                row = rows.setdefault((origin, container_id, address), NamedAddress())
                row.network = endpoint["Network"] or MESH_NETWORK
                shown = {container_id[:_SHORT_ID_LENGTH], *(name.lower() for name in row.names)}
                row.names += [
                    name
                    for name in endpoint["Names"]
                    if shown.isdisjoint((name.lower(), f"{name}.{domain}".lower()))
                ]
    for (origin, container_id, _), row in rows.items():
        if (owner := containers.get((origin, container_id))) is not None:
            row.service = owner["Service"]
            row.health = "" if owner["Health"] == Health.NONE else owner["Health"]
    return rows
