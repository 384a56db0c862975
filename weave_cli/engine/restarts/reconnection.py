"""Connects containers to a network again, with the settings that they had on it.

Docker removes networks that stopped containers use, and only accepts the same network ID when it starts them.
They have to be connected to the new network of that name. The same holds for a container in a restart loop,
which has no endpoint while it waits. Docker would end that loop at its next attempt.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from docker.errors import NotFound

from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.settings import is_older
from weave_cli.engine.api_types import ContainerDetails, ContainerRow
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.connection.sdk import send_request
from weave_cli.engine.container_values import (
    MAC_OPTION,
    SHORT_ID_LENGTH,
    STOPPED_STATUSES,
    has_restart_policy,
    read_networks,
)
from weave_cli.engine.lookup import inspect_container, inspect_rows, list_container_rows, list_network_rows
from weave_cli.engine.network_references import is_created_on, is_pinned_to_removed, read_mode
from weave_cli.engine.restarts.dependencies import Dependencies, read_dependencies
from weave_cli.engine.restarts.saved_state import read_fixed_mac

#: API versions from which `--mac-address` is an endpoint setting, and from which inspect no longer shows it.
_MAC_IN_ENDPOINT_SINCE: Final = "1.44"
_MAC_HIDDEN_SINCE: Final = "1.52"
#: Settings of an endpoint that Docker keeps for a stopped container.
_PERSISTENT_SETTINGS: Final = ("IPAMConfig", "Links", "GwPriority")
#: Docker waits up to a minute before a restart. A container that has been down for longer may be retired.
_RECENT: Final = timedelta(minutes=2)
#: Docker usually gives the network's ID, but may give its name if the container also has another network.
_NETWORK_MISSING: Final = re.compile(r"\bnetwork \S+ not found")


class DisconnectedContainer(NamedTuple):
    """A container that must be connected to a network again."""

    id: str
    name: str
    endpoint: Mapping[str, Any]
    """EndpointSettings of Docker's API, as they were configured."""
    is_lost: bool = False
    """It was created with the ID of that network, and Docker will not start it on another one."""
    is_restarting: bool = False
    may_be_due: bool = False
    """It has a restart policy and ran a moment ago, so a network's removal may have ended its restarts."""
    started_at: str = ""
    """The beginning of its last run. A failed start does not change it."""
    dependencies: Dependencies = Dependencies()

    def connect_command(self, network: str) -> str:
        """Return the docker command that comes closest to `reconnect`."""
        return " ".join(("docker network connect", *self.list_options(), quote_argument(network), self.name))

    def list_options(self, *, keeps_ipv4: bool = True) -> Iterator[str]:
        """Yield the endpoint's settings as options of `docker network connect`, quoted for a shell."""
        fixed = self.endpoint.get("IPAMConfig") or {}
        driver_options = self.endpoint.get("DriverOpts") or {}
        values = {
            "--ip": [fixed.get("IPv4Address")] if keeps_ipv4 else [],
            "--ip6": [fixed.get("IPv6Address")],
            "--link-local-ip": fixed.get("LinkLocalIPs"),
            "--alias": self.endpoint.get("Aliases"),
            "--link": self.endpoint.get("Links"),
            "--gw-priority": [self.endpoint.get("GwPriority")],
            "--driver-opt": [_quote_csv(f"{key}={value}") for key, value in driver_options.items()],
        }
        for option, given in values.items():
            yield from (f"{option}={quote_word(str(value))}" for value in given or () if value)


def _quote_csv(text: str) -> str:
    """The docker command reads an option's value as a line of CSV."""
    return '"{}"'.format(text.replace('"', '""')) if "," in text or '"' in text else text


def list_missed_networks(client: Docker) -> set[str]:
    """Return the only names for which `list_disconnected` or `list_stranded` can yield anything.

    Each of those lists all stopped containers, which is too slow to repeat for every network.
    """
    network_names = _map_network_names(client)
    return {
        network
        for row in _list_down(client)
        for network in (read_mode(row), *read_networks(row))
        if _has_removed(client, row, network, network_names) or _may_be_stranded(row, network)
    }


def _map_network_names(client: Docker) -> dict[str, str]:
    return {row["Id"]: row["Name"] for row in list_network_rows(client)}


def _list_down(client: Docker) -> Sequence[ContainerRow]:
    return list_container_rows(client, all=True, filters={"status": (*STOPPED_STATUSES, "restarting")})


def _is_lost(client: Docker, row: ContainerRow, network_names: Mapping[str, str]) -> bool:
    return _needs_network_id(client) and is_pinned_to_removed(row, network_names)


def _has_removed(client: Docker, row: ContainerRow, network: str, network_names: Mapping[str, str]) -> bool:
    entry = read_networks(row).get(network)
    if entry is None:
        return False
    # One that never ran has no network ID yet, and joins the network of that name when it starts.
    is_disconnected = bool(entry.get("NetworkID")) and entry["NetworkID"] not in network_names
    return is_disconnected or _is_lost(client, row, network_names)


def _may_be_stranded(row: ContainerRow, network: str) -> bool:
    entries = read_networks(row)
    is_named = bool(entries) and network in (read_mode(row), *entries)
    has_id = network in entries and entries[network].get("NetworkID")
    return row.get("State") == "exited" and is_named and not has_id


def list_disconnected(client: Docker, network: str) -> Iterator[DisconnectedContainer]:
    """Yield the containers whose network of that name is gone."""
    network_names = _map_network_names(client)
    rows = [row for row in _list_down(client) if _has_removed(client, row, network, network_names)]
    lost = {row["Id"]: _is_lost(client, row, network_names) for row in rows}
    for details in inspect_rows(client, rows).details:
        if network not in read_networks(details):
            continue  # a command and the plugin may be reconnecting it at the same time
        is_restarting = details["State"]["Status"] == "restarting"
        yield DisconnectedContainer(
            id=details["Id"],
            name=details["Name"].removeprefix("/"),
            endpoint=_read_endpoint(client, details, network),
            is_lost=lost[details["Id"]],
            is_restarting=is_restarting,
            may_be_due=has_restart_policy(details) and (is_restarting or _has_just_exited(details)),
            started_at=details["State"].get("StartedAt") or "",
            dependencies=read_dependencies(details),
        )


def list_stranded(client: Docker, network: str) -> Iterator[DisconnectedContainer]:
    """Yield the containers that need only a network of this name, and may be due now that there is one.

    Docker looks up the network of `docker run --network` even after the container was disconnected from it.
    A container that has not run since its last reconnection has no network ID either. One that was
    disconnected from all its networks stays down.
    """
    rows = [row for row in _list_down(client) if _may_be_stranded(row, network)]
    for details in inspect_rows(client, rows).details:
        if has_restart_policy(details) and _has_just_exited(details) and _has_missed_network(details):
            yield DisconnectedContainer(
                id=details["Id"],
                name=details["Name"].removeprefix("/"),
                endpoint={},
                may_be_due=True,
                started_at=details["State"].get("StartedAt") or "",
                dependencies=read_dependencies(details),
            )


def _has_just_exited(details: ContainerDetails) -> bool:
    state = details["State"]
    return (
        state["Status"] == "exited"
        and datetime.now(UTC) - datetime.fromisoformat(state["FinishedAt"]) < _RECENT
    )


def _needs_network_id(client: Docker) -> bool:
    """Whether the engine looks up the network of `docker run --network` at every start, as from Docker 25."""
    return not is_older(client.api_version, _MAC_IN_ENDPOINT_SINCE)


def _read_endpoint(client: Docker, details: ContainerDetails, network: str) -> Mapping[str, Any]:
    """Return the endpoint's configured settings, without the values that Docker assigned."""
    endpoint = details["NetworkSettings"]["Networks"][network]
    kept = {key: value for key in _PERSISTENT_SETTINGS if (value := endpoint.get(key))}
    options = dict(endpoint.get("DriverOpts") or {})
    if mac := _read_mac(client, details, network):
        options[MAC_OPTION] = mac
    aliases = [alias for alias in endpoint.get("Aliases") or () if alias != details["Id"][:SHORT_ID_LENGTH]]
    return {**kept, "DriverOpts": options, "Aliases": aliases}


def _read_mac(client: Docker, details: ContainerDetails, network: str) -> str:
    """Return the value of `--mac-address`; empty if there is none, or if Docker preserves it by itself.

    For a stopped container it appears only in `Config`, and only before API version 1.52. So a newer engine
    is asked in an older version that it still accepts.
    """
    if is_older(client.api_version, _MAC_IN_ENDPOINT_SINCE):
        return ""
    if not is_created_on(details, network):
        return read_fixed_mac(client, details["Id"], network)
    if is_older(client.api_version, _MAC_HIDDEN_SINCE):
        return details["Config"].get("MacAddress") or ""
    oldest = client.version().get("MinAPIVersion") or _MAC_IN_ENDPOINT_SINCE
    version = _MAC_IN_ENDPOINT_SINCE if is_older(oldest, _MAC_IN_ENDPOINT_SINCE) else oldest
    older_details = inspect_container(Docker(client.settings, version), details["Id"]) or details
    return older_details["Config"].get("MacAddress") or ""


def prepare_reconnect(client: Docker, container_id: str, network: str) -> DisconnectedContainer | None:
    """Read the settings that a disconnection discards; None unless the container runs on that network."""
    details = inspect_container(client, container_id)
    if details is None or not details["State"]["Running"] or network not in read_networks(details):
        return None
    name = details["Name"].removeprefix("/")
    return DisconnectedContainer(container_id, name, _read_endpoint(client, details, network))


def reconnect(client: Docker, container: DisconnectedContainer, network: str) -> None:
    """Connect the container to the current network of that name, with all settings of its endpoint."""
    if container.is_restarting:  # Docker treats it as running, and would look for its endpoint
        details = inspect_container(client, container.id)
        if details is None or _has_run_since(details, container):  # another caller has reconnected it
            return
        with docker_errors(f"stop container {container.name}"), suppress(NotFound):
            client.api.stop(container.id)
    _connect(client, container, network, disconnect_first=True)


def start_if_due(client: Docker, container: DisconnectedContainer) -> bool:
    """Start a reconnected container that should run, and return whether it was. Raises DockerError."""
    if container.may_be_due and _is_due(client, container):  # inspecting waits for a busy container
        with docker_errors(f"start container {container.name}"), suppress(NotFound):
            client.api.start(container.id)
            return True
    return False


def _is_due(client: Docker, container: DisconnectedContainer) -> bool:
    """Look at the container again, because its other networks may be reconnected at the same time.

    If it has run since it was listed, it is left alone: a job must not run twice. If it was listed right
    after another `reconnect` had stopped it, only the start that has failed since shows that it should run.
    A `docker stop` of a restart loop since the listing looks like that of `reconnect`, and is undone.
    """
    details = inspect_container(client, container.id)
    if details is None or not has_restart_policy(details) or _has_run_since(details, container):
        return False
    return container.is_restarting or _has_missed_network(details)


def _has_missed_network(details: ContainerDetails) -> bool:
    """Whether the container's last start failed because a network was gone.

    Any network counts, because Docker reports only one of those that are missing. The start that follows the
    last reconnection succeeds. Earlier ones fail before the container's program runs.
    """
    return _NETWORK_MISSING.search(details["State"].get("Error") or "") is not None


def _has_run_since(details: ContainerDetails, listed: DisconnectedContainer) -> bool:
    return (details["State"].get("StartedAt") or "") != listed.started_at


def finish_reconnect(client: Docker, container: DisconnectedContainer, network: str) -> None:
    """Connect the container if an interrupted `reconnect` has left it disconnected. Raises DockerError."""
    details = inspect_container(client, container.id)
    if details is None:
        return
    entry = read_networks(details).get(network)
    # A failed connection can leave an entry without an endpoint.
    if entry is None or (details["State"]["Running"] and not entry.get("EndpointID")):
        _connect(client, container, network, disconnect_first=False)


def _connect(
    client: Docker, container: DisconnectedContainer, network: str, *, disconnect_first: bool
) -> None:
    # The container or the network may have been removed in the meantime.
    with docker_errors(f"connect container {container.name} to network {network}"), suppress(NotFound):
        if disconnect_first:
            client.api.disconnect_container_from_network(container.id, network, force=True)
        # The SDK's method does not support gateway priority.
        body = {"Container": container.id, "EndpointConfig": dict(container.endpoint)}
        send_request(client.api, "POST", f"/networks/{quote(network, safe='')}/connect", json=body)
