"""Reads from Docker and the kernel what the core compares its table with. These functions block."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from weave_cli.addresses.messages import Assignment, Container, Containers, Read, Usage
from weave_cli.addresses.table import Key
from weave_cli.base.constants import BRIDGE, HOST_LINK_PREFIX, guest_link, host_link
from weave_cli.base.errors import UsageError
from weave_cli.engine.api_types import ContainerRow, EndpointSettings
from weave_cli.engine.attachments import (
    RUNNING_STATES,
    list_driver_networks,
    list_networks_using,
    read_resources_in_use,
)
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.container_values import CONTAINER_ID, read_networks, read_row_name
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.engine.network_references import list_joined
from weave_cli.host.devices.bridge_addresses import list_addresses_or_warn
from weave_cli.host.devices.veth import is_link_present
from weave_cli.net.addresses import Cidr, format_address, is_address6, is_ipv6, parse_address, parse_cidr


def is_connected(endpoint_id: str) -> bool:
    """Whether the interface of one of the plugin's endpoints is in a container."""
    return is_link_present(host_link(endpoint_id)) and not is_link_present(guest_link(endpoint_id))


class ContainerReader:
    """Reads the addresses that these IPAM drivers have assigned, one read at a time.

    A network's settings never change. So the networks are listed again only for a read of all containers,
    after `on_networks_changed`, and for an unknown one, because a cluster store adds them without an event.
    """

    def __init__(self, drivers: Collection[str]) -> None:
        self._drivers = drivers
        self._networks = _RouterNetworks((), drivers)
        self._changes = 0
        self._changes_listed: int | None = None

    def on_networks_changed(self) -> None:
        """Note that a network may have been created or removed. It is safe to call during a read."""
        self._changes += 1

    def is_other_network(self, network_id: str) -> bool:
        """Whether a network is known to get its addresses elsewhere."""
        return self._networks.is_other(network_id)

    def read(self, client: Docker, ids: Collection[str] = ()) -> Containers:
        """Read the given containers, or all. Unlike `inspect`, this does not block while one starts."""
        rows = _list_rows(client, ids)
        changes = self._changes
        if not ids or changes != self._changes_listed or not all(map(self._networks.covers, rows)):
            self._networks = _RouterNetworks(list_driver_networks(client), self._drivers)
            self._changes_listed = changes
        networks = self._networks
        by_id = {
            row["Id"]: Container(
                read_row_name(row),
                _is_running(row),
                [_read_assignment(row, entry, network) for network, entry in networks.list_entries(row)],
            )
            for row in rows
        }
        return Containers(by_id, set(networks.by_id))


def read_containers(client: Docker, drivers: Collection[str], ids: Collection[str] = ()) -> Containers:
    """Make a single read; see ContainerReader."""
    return ContainerReader(drivers).read(client, ids)


def read_usage(
    client: Docker,
    owned: Mapping[str, Sequence[Cidr]],
    drivers: Collection[str],
    read: Read,
    keys: Collection[Key],
) -> Usage:
    """Complete the router's records with the state of changed containers, or with all that is in use.

    keys: those of the table, which still identify the addresses of busy containers.
    """
    rows = _list_rows(client, () if read.is_full else read.changed)
    trusted = {} if read.is_resync else owned
    on_interfaces = _read_attached(client, keys, trusted) if read.is_full else {}
    running = {row["Id"] for row in rows if row.get("State") in RUNNING_STATES}
    usage = Usage(
        owned=owned,
        existing={row["Id"] for row in rows},
        running=running | _list_owners_with_interface(owned, identified=on_interfaces),
        on_interfaces=on_interfaces,
    )
    if not (read.is_full and drivers):
        return usage
    networks = list_networks_using(client, drivers)
    allocated = _RouterNetworks(networks, drivers)
    for row in filter(_is_running, rows):
        for network, entry in allocated.list_entries(row):
            # Docker lists an endpoint for a moment after it has released the address.
            is_present = network.driver not in drivers or is_connected(entry.get("EndpointID") or "")
            if is_present and entry.get("IPAddress") and (cidr := _read_assignment(row, entry, network).cidr):
                on_interfaces[Key(cidr.address)] = cidr
    known = read_resources_in_use(client, networks).addresses
    requested = {format_address(cidr.address) for cidrs in owned.values() for cidr in cidrs} & owned.keys()
    return replace(
        usage,
        on_interfaces=on_interfaces,
        known_to_docker={parse_address(text) for text in known if text and not is_ipv6(text)},
        is_in_swarm=bool(requested - known) and read_engine_facts(client).is_in_swarm,
    )


def is_container_running(client: Docker, container: str) -> bool:
    """Whether a container runs, or Docker is about to restart it."""
    return any(row.get("State") in RUNNING_STATES for row in _list_rows(client, [container]))


def _list_owners_with_interface(owned: Mapping[str, Sequence[Cidr]], identified: Collection[Key]) -> set[str]:
    """Return the owners of the addresses on attached interfaces whose container has not been identified.

    Such an interface outlives its container while another one shares the network namespace.
    """
    ports = (entry for entry in list_addresses_or_warn() if entry.port.startswith(HOST_LINK_PREFIX))
    addresses = {entry.cidr.address for entry in ports} - {key.address for key in identified}
    return {owner for owner, cidrs in owned.items() if any(cidr.address in addresses for cidr in cidrs)}


def _read_attached(
    client: Docker, keys: Collection[Key], trusted: Mapping[str, Sequence[Cidr]]
) -> dict[Key, Cidr]:
    """Return the addresses of attached containers, unless the trusted records account for all of them.

    The kernel knows only their processes, and finding the containers takes a call to Docker for each.
    """
    in_use = [
        entry
        for entry in list_addresses_or_warn()
        if entry.bridge == BRIDGE and not is_address6(entry.cidr.address)
    ]
    users = Counter(entry.cidr.address for entry in in_use)
    # A shared address is a conflict, which `weave doctor` reports.
    attached = [
        entry
        for entry in in_use
        if entry.port.startswith(HOST_LINK_PREFIX) and users[entry.cidr.address] == 1
    ]
    recorded = {
        cidr.address for owner, cidrs in trusted.items() if CONTAINER_ID.fullmatch(owner) for cidr in cidrs
    }
    if all(entry.cidr.address in recorded for entry in attached):
        return {}
    inspected = inspect_rows(client, list_container_rows(client))
    busy = {row["Id"] for row in inspected.busy}
    owners = {key.address: key.container for key in keys if key.container in busy}
    ports = {entry.port: owners[entry.cidr.address] for entry in attached if entry.cidr.address in owners}
    ports |= {f"{HOST_LINK_PREFIX}{container.pid}": container.id for container in inspected.running}
    return {
        Key(entry.cidr.address, ports[entry.port]): entry.cidr
        for entry in attached
        if entry.port in ports and entry.is_on_container()
    }


def _list_rows(client: Docker, ids: Collection[str]) -> Sequence[ContainerRow]:
    return list_container_rows(client, all=True, filters={"id": sorted(ids)} if ids else None)


def _is_running(row: ContainerRow) -> bool:
    """Whether a container's addresses are final. A starting one may still fail on its next network."""
    return row.get("State") in ("running", "paused")


class _RouterNetworks:
    """The networks whose IPv4 addresses come from this host's router."""

    def __init__(self, networks: Collection[DockerNetwork], drivers: Collection[str]) -> None:
        self._names = {network.id: network.name for network in networks}
        self.by_id = {
            network.id: network
            for network in networks
            if network.address_driver in drivers and network.subnet and network.scope != "swarm"
        }

    def is_other(self, network_id: str) -> bool:
        return network_id in self._names and network_id not in self.by_id

    def covers(self, row: ContainerRow) -> bool:
        """Whether all networks of a container were listed."""
        known = [key for key, _ in list_joined(row, self._names) if key in self._names]
        return len(known) == len(read_networks(row))

    def list_entries(self, row: ContainerRow) -> Iterator[tuple[DockerNetwork, EndpointSettings]]:
        for network_id, entry in list_joined(row, self._names):
            if network_id in self.by_id:
                yield self.by_id[network_id], entry


def _read_assignment(row: ContainerRow, entry: EndpointSettings, network: DockerNetwork) -> Assignment:
    configured = (entry.get("IPAMConfig") or {}).get("IPv4Address")
    text = configured or (_is_running(row) and entry.get("IPAddress"))
    try:
        cidr = Cidr(parse_address(text or ""), parse_cidr(network.subnet).prefix_len)
    except UsageError:  # none, or an invalid `--ip`, which Docker rejects only at the start
        return Assignment(network.id, None, is_configured=False)
    mac = entry.get("MacAddress") if _is_running(row) else None
    return Assignment(network.id, cidr, bool(configured), mac or "")
