"""Reads which containers and addresses are on which networks, with few calls to Docker."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from weave_cli.base.constants import ALL_DRIVERS
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import SHORT_ID_LENGTH, STOPPED_STATUSES, read_endpoints, read_row_name
from weave_cli.engine.docker_network import DockerNetwork, decode_network
from weave_cli.engine.lookup import (
    inspect_network,
    list_container_rows,
    list_network_rows,
    list_newest_rows,
    map_network_members,
)
from weave_cli.engine.network_references import read_by_name

if TYPE_CHECKING:
    from weave_cli.engine.api_types import ContainerRow, Pool

#: States of a container that runs, or that Docker is about to restart.
RUNNING_STATES: Final = frozenset({"running", "paused", "restarting"})
#: This many rows take Docker about as long as another request.
_SAMPLE_SIZE: Final = 8


class Attachment(NamedTuple):
    """A container on the network with this name. Its addresses are meaningful only while it runs."""

    network: str
    container_id: str
    container_name: str
    is_running: bool
    address: str
    mac: str


class ResourcesInUse(NamedTuple):
    """Endpoints and addresses that Docker considers in use."""

    endpoints: frozenset[str]
    addresses: frozenset[str]
    running: frozenset[str]
    """IDs of containers that are running or about to be restarted."""


def list_driver_networks(client: Docker) -> Sequence[DockerNetwork]:
    """All networks of the host. Docker does not call the plugin for this."""
    return tuple(map(decode_network, list_network_rows(client)))


def list_networks_using(client: Docker, drivers: Collection[str]) -> list[DockerNetwork]:
    """The networks whose network driver or IPAM driver is one of these."""
    networks = list_driver_networks(client)
    return [entry for entry in networks if entry.driver in drivers or entry.address_driver in drivers]


def list_attachments(
    client: Docker, all_networks: Collection[DockerNetwork], networks: Collection[str] = ()
) -> list[Attachment]:
    """The networks of all running containers, and a stopped one of each of these `networks` that has any.

    This runs after each start, so it must not list all exited containers.
    """
    names = {network.id: network.name for network in all_networks}
    stopped = list(_sample_stopped(client, set(networks), names))
    running = list_container_rows(client, all=True, filters={"status": sorted(RUNNING_STATES)})
    rows = {row["Id"]: row for row in (*stopped, *running)}.values()
    return [
        Attachment(
            network=network,
            container_id=row["Id"],
            container_name=read_row_name(row) or row["Id"][:12],
            is_running=row.get("State") in RUNNING_STATES,
            address=entry.get("IPAddress") or "",
            mac=entry.get("MacAddress") or "",
        )
        for row in rows
        for network, entry in read_by_name(row, names).items()
    ]


def _sample_stopped(client: Docker, networks: set[str], names: Mapping[str, str]) -> Iterator[ContainerRow]:
    """Yield rows that include a stopped container of each network that has any."""
    while networks:
        # Before a container's first start, the filter matches only what the user has written.
        ids = [key for key, name in names.items() if name in networks]
        references = sorted((*networks, *ids, *(key[:SHORT_ID_LENGTH] for key in ids)))
        filters: dict[str, Sequence[str]] = {"status": STOPPED_STATUSES, "network": references}
        rows = list_newest_rows(client, _SAMPLE_SIZE, **filters)
        yield from rows
        if len(rows) < _SAMPLE_SIZE:
            return
        remaining = networks.difference(*(read_by_name(row, names) for row in rows))
        if remaining == networks:  # the filter also matches the start of another network's ID
            yield from list_container_rows(client, all=True, filters=filters)
            return
        networks = remaining


def has_endpoint(client: Docker, network_id: str, endpoint_id: str) -> bool:
    """Whether the network has this endpoint, even if its container is still starting. Calls no plugin."""
    entries = map_network_members(client, network_id).values()
    return any(entry.get("EndpointID") == endpoint_id for entry in entries)


def read_resources_in_use(client: Docker, networks: Sequence[DockerNetwork]) -> ResourcesInUse:
    """What is in use on these networks, including gateways, reserved addresses and stale endpoints.

    Also includes addresses of containers on other networks, because any network can use weave's IPAM driver.
    """
    rows = list_container_rows(client, all=True)
    running = frozenset(row["Id"] for row in rows if row.get("State") in RUNNING_STATES)
    endpoints = {endpoint.id for row in rows for endpoint in read_endpoints(row)}
    # A container that a power failure stopped still shows its address. The networks list starting ones.
    addresses = {endpoint.address for row in rows if row["Id"] in running for endpoint in read_endpoints(row)}
    for network in networks:
        if not (details := inspect_network(client, network.id)):
            continue
        for entry in (details.get("Containers") or {}).values():
            endpoints.add(entry.get("EndpointID") or "")
            addresses.add((entry.get("IPv4Address") or "").partition("/")[0])
        for config in details.get("IPAM", {}).get("Config") or ():
            addresses.add(_read_real_gateway(config, network.driver))
            addresses.update((config.get("AuxiliaryAddresses") or {}).values())
    return ResourcesInUse(
        endpoints=frozenset(endpoints - {""}), addresses=frozenset(addresses - {""}), running=running
    )


def _read_real_gateway(config: Pool, driver: str) -> str:
    """Return a pool's gateway, unless it is the plugin's placeholder, the network address.

    The placeholder is never allocated, but the same address can have leaked from a larger subnet. Other
    network drivers do use it: a bridge gets it as its address.
    """
    gateway = (config.get("Gateway") or "").partition("/")[0]
    network_address = (config.get("Subnet") or "").partition("/")[0]
    is_placeholder = driver in ALL_DRIVERS and gateway == network_address
    return "" if is_placeholder else gateway
