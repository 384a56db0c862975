"""Docker networks of weave's drivers: lists, creates and removes them, and disconnects containers.

Docker calls the plugin for every change, so the plugin or a substitute must respond.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from docker.errors import NotFound

from weave_cli.base.constants import PLUGIN_DRIVERS, SWARM_DRIVER
from weave_cli.base.errors import DockerError
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, docker_errors, ignoring_error
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import read_endpoints, read_networks, read_row_name
from weave_cli.engine.docker_network import DockerNetwork, decode_network, encode_network
from weave_cli.engine.lookup import list_container_rows, list_network_rows

if TYPE_CHECKING:
    from weave_cli.engine.api_types import ContainerRow, NetworkDetails

#: Docker has no error code for this case, only this text.
_NOT_CONNECTED: Final = "is not connected"
#: An authorization plugin, whose policy may change, refuses with the same status.
_RESERVED: Final = "is reserved and cannot be created"


class ReservedNameError(DockerError):
    """This version of Docker never creates a network of that name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WeaveNetwork:
    id: str
    name: str
    attached: tuple[ConnectedContainer, ...]
    """Containers with an endpoint on it on this host."""
    stopped: tuple[str, ...] = ()
    """Names of the other containers that need it: Docker starts them only with a network of the same ID."""

    def describe_members(self) -> str:
        """All containers, as in `web, db (stopped)`; empty if there are none."""
        names = [attached.name for attached in self.attached]
        return ", ".join([*names, *(f"{name} (stopped)" for name in self.stopped)])


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectedContainer:
    """A connected container. For a stale endpoint `id` is not a container ID."""

    id: str
    name: str


def list_named(client: Docker, name: str) -> list[DockerNetwork]:
    """The networks with exactly this name; before Docker 25, there can be several.

    Inspecting a name would fail for those, and would also match the start of an ID.
    """
    return [decode_network(row) for row in list_network_rows(client) if row["Name"] == name]


def list_default_networks(client: Docker, name: str) -> list[WeaveNetwork]:
    """The default networks with this name that weave has created."""
    ours = (find_our_network(client, row.id) for row in list_named(client, name) if row.is_our_default)
    return [network for network in ours if network is not None]


def list_our_networks(client: Docker) -> Sequence[WeaveNetwork]:
    """All networks of weave's drivers, except those of a swarm, which this host must not remove."""
    return _list_networks(client, PLUGIN_DRIVERS)


def list_swarm_networks(client: Docker) -> Sequence[WeaveNetwork]:
    """Networks of the managed plugin with this host's containers; a worker only has those in use."""
    return _list_networks(client, (SWARM_DRIVER,))


def _list_networks(client: Docker, drivers: Collection[str]) -> Sequence[WeaveNetwork]:
    ids = [row["Id"] for row in list_network_rows(client) if row["Driver"] in drivers]
    return _read_networks(client, ids, drivers)


def find_our_network(client: Docker, network_id: str) -> WeaveNetwork | None:
    """Return a network of weave; None if it does not exist or uses another driver."""
    return next(iter(_read_networks(client, [network_id], PLUGIN_DRIVERS, {"network": network_id})), None)


def _read_networks(
    client: Docker, ids: Iterable[str], drivers: Collection[str], filters: Mapping[str, str] | None = None
) -> Sequence[WeaveNetwork]:
    """Inspect the networks. `filters` limit the list of containers, and must match all of theirs."""
    inspected = (lookup.inspect_network(client, network_id) for network_id in ids)
    networks = [details for details in inspected if details is not None and details["Driver"] in drivers]
    members = _map_members(client, filters) if networks else {}
    return tuple(
        WeaveNetwork(
            id=details["Id"],
            name=details["Name"],
            attached=tuple(
                ConnectedContainer(id=key, name=endpoint["Name"])
                for key, endpoint in sorted((details.get("Containers") or {}).items())
            ),
            stopped=_select_stopped(members, details),
        )
        for details in networks
    )


def list_stopped(client: Docker, network: NetworkDetails) -> tuple[str, ...]:
    """Names of the containers that need an inspected network, but had no endpoint on it.

    Their state does not matter: one in a restart loop is `restarting`, and may be running a moment later.
    """
    return _select_stopped(_map_members(client), network)


def _map_members(client: Docker, filters: Mapping[str, str] | None = None) -> Mapping[str, Mapping[str, str]]:
    """Map each network's ID to the names of the containers that need it, by their IDs."""
    members: dict[str, dict[str, str]] = defaultdict(dict)
    for row in list_container_rows(client, all=True, filters=filters):
        # After a crash, Docker can list a removed one without a name.
        if row.get("State") != "removing" and (name := read_row_name(row)):
            for endpoint in read_endpoints(row):
                members[endpoint.network_id][row["Id"]] = name
    return members


def _select_stopped(members: Mapping[str, Mapping[str, str]], network: NetworkDetails) -> tuple[str, ...]:
    attached = network.get("Containers") or {}
    return tuple(sorted(name for key, name in members.get(network["Id"], {}).items() if key not in attached))


def create_network(client: Docker, network: DockerNetwork) -> bool:
    """Create a network; False if the name is taken. Docker calls the plugin."""
    is_created = False
    try:
        with docker_errors(f"create network {network.name}"), ignoring_error(status=HTTPStatus.CONFLICT):
            client.api.create_network(network.name, check_duplicate=True, **encode_network(network))
            is_created = True
    except QueryError as error:
        if error.status == HTTPStatus.FORBIDDEN and _RESERVED in error.reason:
            raise ReservedNameError(
                f"this version of Docker reserves the network name {network.name}"
            ) from error
        raise
    return is_created


def remove_network(client: Docker, network_id: str, *, name: str = "") -> None:
    """Remove a network if it exists. Raises DockerError while it has endpoints. Docker calls the plugin."""
    with docker_errors(f"remove network {name or network_id[:12]}"), suppress(NotFound):
        client.api.remove_network(network_id)


def disconnect(client: Docker, network: WeaveNetwork, attached: ConnectedContainer) -> None:
    """Disconnect a container; also works for stale endpoints."""
    # Docker lists a stale endpoint as `ep-ENDPOINT`, and expects its name as the ID.
    key = attached.name if attached.id.startswith("ep-") else attached.id
    with docker_errors(f"disconnect {attached.name} from network {network.name}"), suppress(NotFound):
        with ignoring_error(text=_NOT_CONNECTED):
            client.api.disconnect_container_from_network(key, network.id, force=True)


def leave_networks(client: Docker, row: ContainerRow, names: Collection[str]) -> None:
    """Disconnect a container for good, whether or not it runs."""
    with docker_errors(f"disconnect container {read_row_name(row)}"), suppress(NotFound):
        for name in names:
            with ignoring_error(text=_NOT_CONNECTED):
                client.api.disconnect_container_from_network(row["Id"], name, force=True)
        if read_networks(row).keys() <= set(names):  # Docker would give it its first network at each start
            client.api.connect_container_to_network(row["Id"], "none")
