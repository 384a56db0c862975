"""Docker networks of weave's drivers: lists, creates and removes them, and disconnects containers.

Docker calls the plugin for every change, so the plugin or a substitute must answer.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from docker.errors import APIError, NotFound
from docker.types import IPAMConfig, IPAMPool

from weave_cli import __version__
from weave_cli.base.names import GLOBAL_DRIVER, LABEL, MESH_DRIVER, SWARM_DRIVER
from weave_cli.engine.client import Docker, docker_errors, list_container_rows
from weave_cli.engine.facts import read_endpoints

_CONFLICT: Final = 409


@dataclass(frozen=True, slots=True, kw_only=True)
class WeaveNetwork:
    id: str
    name: str
    driver: str
    attached: tuple[ConnectedContainer, ...]
    """Containers with an endpoint on it on this host."""
    stopped: tuple[str, ...] = ()
    """Names of stopped containers that need it: Docker starts them only with a network of the same id."""

    def describe_members(self) -> str:
        """All containers, as in `web, db (stopped)`; empty if there are none."""
        names = [attached.name for attached in self.attached]
        return ", ".join([*names, *(f"{name} (stopped)" for name in self.stopped)])


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectedContainer:
    """A connected container. For a stale endpoint the id is not a container's."""

    id: str
    name: str


def list_rows(client: Docker) -> list[dict[str, Any]]:
    """Docker's rows for all networks. Docker does not call the plugin for this."""
    with docker_errors("list networks"):
        rows: list[dict[str, Any]] = client.api.networks()
    return rows


def inspect_network(client: Docker, name_or_id: str) -> dict[str, Any] | None:
    """Docker's facts about a network, including its endpoints; None if it is gone."""
    with docker_errors(f"inspect network {name_or_id}"):
        try:
            facts: dict[str, Any] = client.api.inspect_network(name_or_id)
        except NotFound:
            return None
        except APIError as error:
            if "ambiguous" not in str(error.explanation):
                raise
            # One of two networks of that name, until the plugin removes the duplicate.
            first = next((row["Id"] for row in list_rows(client) if row["Name"] == name_or_id), None)
            return None if first is None else inspect_network(client, first)
    return facts


def list_our_networks(client: Docker) -> Sequence[WeaveNetwork]:
    """All networks of weave's drivers, except those of a swarm, which this host must not remove."""
    return _list_networks(client, (MESH_DRIVER, GLOBAL_DRIVER))


def list_swarm_networks(client: Docker) -> Sequence[WeaveNetwork]:
    """Networks of the managed plugin with this host's containers; a worker only has those in use."""
    return _list_networks(client, (SWARM_DRIVER,))


def _list_networks(client: Docker, drivers: Collection[str]) -> Sequence[WeaveNetwork]:
    rows = (row for row in list_rows(client) if row["Driver"] in drivers)
    found = (_find_network(client, row["Id"], drivers) for row in rows)
    return tuple(network for network in found if network is not None)


def find_our_network(client: Docker, name_or_id: str) -> WeaveNetwork | None:
    """None if it does not exist or has a foreign driver."""
    return _find_network(client, name_or_id, (MESH_DRIVER, GLOBAL_DRIVER))


def _find_network(client: Docker, name_or_id: str, drivers: Collection[str]) -> WeaveNetwork | None:
    facts = inspect_network(client, name_or_id)
    if facts is None or facts["Driver"] not in drivers:
        return None
    endpoints: dict[str, dict[str, Any]] = facts.get("Containers") or {}
    attached = tuple(
        ConnectedContainer(id=key, name=endpoint["Name"]) for key, endpoint in sorted(endpoints.items())
    )
    return WeaveNetwork(
        id=facts["Id"],
        name=facts["Name"],
        driver=facts["Driver"],
        attached=attached,
        stopped=_list_stopped(client, facts["Id"]),
    )


def _list_stopped(client: Docker, network_id: str) -> tuple[str, ...]:
    rows = list_container_rows(client, all=True)
    stopped = [row for row in rows if row.get("State") in ("created", "exited", "dead")]
    members = [row for row in stopped if any(one.network_id == network_id for one in read_endpoints(row))]
    return tuple(sorted(row["Names"][0].removeprefix("/") for row in members))


def create_network(
    client: Docker,
    name: str,
    *,
    driver: str,
    subnet: str,
    options: Mapping[str, str],
    labels: Mapping[str, str] = MappingProxyType({}),
    is_internal: bool = False,
    subnet6: str = "",
) -> bool:
    """False if there is a network of that name. Docker calls the plugin.

    The subnet is explicit, because newer engines may otherwise ask the plugin for pools forever.
    """
    with docker_errors(f"create network {name}"):
        try:
            client.api.create_network(
                name,
                driver=driver,
                ipam=IPAMConfig(
                    driver=driver, pool_configs=[IPAMPool(subnet=one) for one in (subnet, subnet6) if one]
                ),
                enable_ipv6=bool(subnet6),
                options=dict(options),
                labels={LABEL: __version__, **labels},
                internal=is_internal,
                check_duplicate=True,
            )
        except APIError as error:
            if error.status_code == _CONFLICT:
                return False
            raise
    return True


def remove_network(client: Docker, network_id: str, *, name: str = "") -> None:
    """Raises DockerError while it has endpoints. Docker calls the plugin."""
    with docker_errors(f"remove network {name or network_id[:12]}"), suppress(NotFound):
        client.api.remove_network(network_id)


def disconnect(client: Docker, network: WeaveNetwork, attached: ConnectedContainer) -> None:
    """Disconnect a container; also works for stale endpoints."""
    # Docker lists a stale endpoint as `ep-ENDPOINT`, and expects its name as id.
    key = attached.name if attached.id.startswith("ep-") else attached.id
    with docker_errors(f"disconnect {attached.name} from network {network.name}"), suppress(NotFound):
        try:
            client.api.disconnect_container_from_network(key, network.id, force=True)
        except APIError as error:
            if "is not connected" not in str(error.explanation):
                raise
