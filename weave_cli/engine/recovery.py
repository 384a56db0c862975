"""Finds and repairs containers that cannot start because of weave's networks.

At boot Docker starts containers only once, in any order, and so may a backup script. If the plugin is not up
yet, they fail and stay down. Docker keeps the error message until the next successful start, which
distinguishes them from containers that a user stopped.

Docker also removes networks that stopped containers use, and only accepts the same network ID when it starts
them. They have to be connected to the new network of that name.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from docker.errors import NotFound

from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.names import (
    ABSENCE_FILE,
    ALL_DRIVERS,
    GLOBAL_DRIVER,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    SWARM_SOCKET,
)
from weave_cli.base.settings import is_older
from weave_cli.engine.client import Docker, docker_errors
from weave_cli.engine.facts import (
    MAC_OPTION,
    SHORT_ID_LENGTH,
    STOPPED_STATUSES,
    Facts,
    read_endpoints,
    read_networks,
)
from weave_cli.engine.lookup import inspect_container, inspect_rows, list_container_rows, list_network_rows
from weave_cli.engine.network_references import is_created_on, is_pinned_to_removed
from weave_cli.engine.sdk import send_request

_DRIVERS: Final = "|".join(ALL_DRIVERS)
#: A managed plugin's socket is in a directory named after its ID.
_SOCKETS: Final = rf"(({MESH_DRIVER}|{GLOBAL_DRIVER})\.sock|[0-9a-f]{{64}}/{re.escape(SWARM_SOCKET)})"
_CALL: Final = r"\b(NetworkDriver|IpamDriver)\.\w+: "
_NO_ADDRESS: Final = r"(no address\b[^:]*: )?"
#: API versions from which `--mac-address` is an endpoint setting, and from which inspect no longer shows it.
_MAC_IN_ENDPOINT_SINCE: Final = "1.44"
_MAC_HIDDEN_SINCE: Final = "1.52"
#: Settings of an endpoint that Docker keeps for a stopped container.
_PERSISTENT_SETTINGS: Final = ("IPAMConfig", "Links", "GwPriority")
#: The plugin's response to an address request while Docker starts hundreds of containers.
STARTS_LATER: Final = "the weave plugin starts this container when Docker is up"
#: The plugin's response to a call that Docker began with its previous process.
WAS_RESTARTED: Final = "the weave plugin was restarted during this call"
#: The plugin's response, followed by a network's name, until it has replaced an unsafe copy of that network.
OUTDATED_NETWORK: Final = "this host has an outdated definition of network"
#: The plugin's response, followed by an address, if it cannot rule out a duplicate.
NO_DOCKER_RESPONSE: Final = "Docker did not report in time whether another container has address"
#: Start errors caused by a missing plugin or router. Docker stores only the text, so there is no code to
#: match. Each pattern names a weave driver or message, because the container may also use other plugins.
_WEAVE_DOWN: Final = re.compile(
    "|".join(
        (
            rf"{re.escape(ABSENCE_FILE)}(?![\w-])",
            rf"(?<!volume plugin {MESH_DRIVER}: )(?<!volume plugin {GLOBAL_DRIVER}: )"
            rf'plugin "({_DRIVERS})" not found',
            rf"dial unix {PLUGIN_SOCKET_DIRECTORY}/{_SOCKETS}: connect: ",
            rf'Post "?http://{quote(PLUGIN_SOCKET_DIRECTORY, safe="")}%2F{_SOCKETS.replace("/", "%2F")}/',
            rf"{_CALL}the weave plugin (timed out after|was not done with it within) ",
            rf"{_CALL}{_NO_ADDRESS}the weave router is not running",
            # Written by 0.1.0 and 0.2.0: Docker keeps the message across an upgrade.
            rf"{_CALL}{_NO_ADDRESS}weave container is not present\. Have you launched it\?",
            rf"{_CALL}{_NO_ADDRESS}the router did not answer (GET|POST|PUT|DELETE) /",
            rf"{_CALL}the router cancelled the address request",
            rf"{_CALL}\S+ bridge not present\. Did you launch weave\?",
            rf"{_CALL}{STARTS_LATER}",
            rf"{_CALL}{WAS_RESTARTED}",
        )
    )
)
#: Start errors of a running plugin that end without a change to the container.
_MESH_NOT_READY: Final = re.compile(
    "|".join(
        (
            rf"{_CALL}{_NO_ADDRESS}allocator status: ",
            rf"{_CALL}cannot get address \S+ it belongs to \S+ which is unreachable",
            rf"{_CALL}{OUTDATED_NETWORK}",
            rf"{_CALL}{NO_DOCKER_RESPONSE}",
            # The container can start after the rejoin.
            rf"{_CALL}this host \S+ is a copy of .*: run 'weave rejoin' here",
            rf"{_CALL}.*this ephemeral host has lost contact with the majority",
        )
    )
)

#: Docker's errors while a container that another one needs is not running.
_NEEDED_STOPPED: Final = re.compile(r"\ba non running container\b|\bcontainer \S+ is not running")
#: The settings that can be `container:X`. With `Links`, they are all that make a start depend on another.
_SHARED_NAMESPACES: Final = ("NetworkMode", "PidMode", "IpcMode")


class FailedContainer(NamedTuple):
    """A container that has run before, and whose last start failed."""

    id: str
    name: str
    reason: str
    has_restart_policy: bool
    stopped_at: str
    """The end of its last run, as in RFC 3339."""
    networks: frozenset[str]
    """The names of its networks."""
    is_newly_connected: bool
    """It was connected to a network after its last run."""
    needs: frozenset[str]
    """The IDs or names of the containers that must be running when it starts."""
    fingerprint: str = ""


def list_failed(client: Docker, network_ids: Collection[str]) -> Iterator[FailedContainer]:
    """Yield the containers on these networks that failed to start because the plugin was missing."""
    if not network_ids:
        return
    # The ID is empty until a container has started successfully on the network it was connected to.
    wanted = {*network_ids, ""}
    rows = list_container_rows(client, all=True, filters={"status": ["exited"]})
    on_networks = (row for row in rows if any(entry.network_id in wanted for entry in read_endpoints(row)))
    for details in inspect_rows(client, on_networks).details:
        if failed_without_plugin(details):
            yield _to_failed(details)


def list_failed_dependents(client: Docker) -> Iterator[FailedContainer]:
    """Yield the containers that failed to start because one that they need was down."""
    rows = list_container_rows(client, all=True, filters={"status": ["exited"]})
    # A failed start sets another exit status.
    candidates = (row for row in rows if not (row.get("Status") or "").startswith("Exited (0)"))
    for details in inspect_rows(client, candidates).details:
        if _has_error(details, _NEEDED_STOPPED):
            yield _to_failed(details)


def failed_without_plugin(details: Facts) -> bool:
    """Whether the container has run before, and failed to start because the plugin was missing.

    With a restart policy, it also counts if the plugin was waiting for other hosts.
    """
    return _has_error(details, _WEAVE_DOWN) or (
        _has_restart_policy(details) and _has_error(details, _MESH_NOT_READY)
    )


def _has_error(details: Facts, reason: re.Pattern[str]) -> bool:
    """The container of a failed `docker run` has the status `created`, and so never matches."""
    state = details["State"]
    return state["Status"] == "exited" and reason.search(state.get("Error") or "") is not None


def _has_restart_policy(details: Facts) -> bool:
    return (((details.get("HostConfig") or {}).get("RestartPolicy") or {}).get("Name") or "no") != "no"


def _to_failed(details: Facts) -> FailedContainer:
    networks = read_networks(details)
    return FailedContainer(
        id=details["Id"],
        name=details["Name"].removeprefix("/"),
        reason=str(details["State"]["Error"]),
        has_restart_policy=_has_restart_policy(details),
        stopped_at=details["State"].get("FinishedAt") or "",
        networks=frozenset(networks),
        is_newly_connected=not all(entry.get("NetworkID") for entry in networks.values()),
        needs=frozenset(_list_needed(details.get("HostConfig") or {})),
        fingerprint=take_fingerprint(details),
    )


def take_fingerprint(details: Facts) -> str:
    """Return a value that changes when the container starts, is updated or renamed, or changes networks."""
    settings = [details.get(key) for key in ("Id", "Name", "HostConfig")]
    text = json.dumps([*settings, details["State"].get("StartedAt"), sorted(read_networks(details))])
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _list_needed(host_config: Facts) -> Iterator[str]:
    for setting in _SHARED_NAMESPACES:
        kind, _, owner = (host_config.get(setting) or "").partition(":")
        if kind == "container":
            yield owner
    for link in host_config.get("Links") or ():  # as in "/db:/web/alias"
        yield link.partition(":")[0].removeprefix("/")


def restart_failed(client: Docker, failed: FailedContainer) -> bool:
    """Start the container if it is still as it was listed; True if it was started. Raises DockerError."""
    details = inspect_container(client, failed.id)
    if details is None or details["State"]["Status"] != "exited" or _to_failed(details) != failed:
        return False
    with docker_errors(f"start container {failed.name}"), suppress(NotFound):
        client.api.start(failed.id)
        return True
    return False


class DisconnectedContainer(NamedTuple):
    """A container that must be connected to a network again."""

    id: str
    name: str
    endpoint: Mapping[str, Any]
    """EndpointSettings of Docker's API, as they were configured."""
    is_lost: bool = False
    """It was created with the ID of that network, and Docker will not start it on another one."""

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


def list_disconnected(client: Docker, network: str) -> Iterator[DisconnectedContainer]:
    """Yield the containers whose network of that name is gone."""
    network_names = {row["Id"]: row["Name"] for row in list_network_rows(client)}
    rows = list_container_rows(client, all=True, filters={"status": STOPPED_STATUSES})
    lost: dict[str, bool] = {}
    for row in rows:
        entry = read_networks(row).get(network)
        if entry is None:
            continue
        is_lost = _needs_network_id(client) and is_pinned_to_removed(row, network_names)
        # One that never ran has no network ID yet, and joins the network of that name when it starts.
        is_disconnected = bool(entry.get("NetworkID")) and entry["NetworkID"] not in network_names
        if is_lost or is_disconnected:
            lost[row["Id"]] = is_lost
    for details in inspect_rows(client, (row for row in rows if row["Id"] in lost)).details:
        if network not in read_networks(details):
            continue  # a command and the plugin may be reconnecting it at the same time
        yield DisconnectedContainer(
            id=details["Id"],
            name=details["Name"].removeprefix("/"),
            endpoint=_read_endpoint(client, details, network),
            is_lost=lost[details["Id"]],
        )


def _needs_network_id(client: Docker) -> bool:
    """Whether the engine looks up the network of `docker run --network` at every start, as from Docker 25."""
    return not is_older(client.api_version, _MAC_IN_ENDPOINT_SINCE)


def _read_endpoint(client: Docker, details: Facts, network: str) -> Mapping[str, Any]:
    """Return the endpoint's configured settings, without the values that Docker assigned."""
    endpoint: Mapping[str, Any] = details["NetworkSettings"]["Networks"][network]
    kept = {key: endpoint[key] for key in _PERSISTENT_SETTINGS if endpoint.get(key)}
    options = dict(endpoint.get("DriverOpts") or {})
    if is_created_on(details, network) and (mac := _read_mac(client, details)):
        options[MAC_OPTION] = mac
    aliases = [alias for alias in endpoint.get("Aliases") or () if alias != details["Id"][:SHORT_ID_LENGTH]]
    return {**kept, "DriverOpts": options, "Aliases": aliases}


def _read_mac(client: Docker, details: Facts) -> str:
    """Return the value of `--mac-address`; empty if there is none, or if Docker preserves it by itself.

    For a stopped container it appears only in `Config`, and only before API version 1.52. So a newer engine
    is asked in an older version that it still accepts.
    """
    if is_older(client.api_version, _MAC_IN_ENDPOINT_SINCE):
        return ""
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
    _connect(client, container, network, disconnect_first=True)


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
