"""Finds and starts containers whose start failed because weave was not ready.

At boot Docker starts containers only once, in any order, and so may a backup script. If the plugin is not up
yet, they fail and stay down. Docker keeps the error message until the next successful start, which
distinguishes them from containers that a user stopped.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import quote

from docker.errors import NotFound

from weave_cli.base.constants import (
    ABSENCE_FILE,
    ALL_DRIVERS,
    GLOBAL_DRIVER,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    SWARM_SOCKET,
)
from weave_cli.engine.api_types import ContainerDetails, ContainerHostConfig, ContainerRow
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.container_values import has_restart_policy, read_endpoints, read_networks, read_row_name
from weave_cli.engine.lookup import inspect_container, inspect_rows, list_container_rows
from weave_cli.engine.network_references import read_mode
from weave_cli.engine.restarts.dependencies import Dependencies, read_dependencies
from weave_cli.engine.restarts.plugin_handshake import ACTIVATE, IS_STOPPING

_DRIVERS: Final = "|".join(ALL_DRIVERS)
#: A managed plugin's socket is in a directory named after its ID.
_SOCKETS: Final = rf"(({MESH_DRIVER}|{GLOBAL_DRIVER})\.sock|[0-9a-f]{{64}}/{re.escape(SWARM_SOCKET)})"
_CALL: Final = r"\b(NetworkDriver|IpamDriver)\.\w+: "
_NO_ADDRESS: Final = r"(no address\b[^:]*: )?"
#: The plugin's response to a container that it cannot connect while Docker starts.
STARTS_LATER: Final = "the weave plugin starts this container when Docker is up"
#: The plugin's response to a call that Docker began with its previous process.
WAS_RESTARTED: Final = "the weave plugin was restarted during this call"
#: The plugin's response, followed by a network's name, until it has replaced an unsafe copy of that network.
OUTDATED_NETWORK: Final = "this host has an outdated definition of network"
#: The plugin's response, followed by an address, if it cannot rule out a duplicate.
NO_DOCKER_RESPONSE: Final = "Docker did not report in time whether another container has address"
#: The plugin's response on the network of a placed project, while an old copy of a service might join it.
AWAITS_PLACEMENTS: Final = "this host is still checking which of the project's services belong here"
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
            rf"{_CALL}{AWAITS_PLACEMENTS}",
            rf"{re.escape(ACTIVATE)}: {IS_STOPPING}",
        )
    )
)
#: Start errors of a running plugin that end without a change to the container.
_MESH_NOT_READY: Final = re.compile(
    "|".join(
        (
            rf"{_CALL}{_NO_ADDRESS}allocator status: ",
            rf"{_CALL}{_NO_ADDRESS}its free addresses are withheld",
            rf"{_CALL}cannot get address \S+ it belongs to \S+ which is unreachable",
            rf"{_CALL}cannot get address \S+ the host that owns it does not respond",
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
#: The container of a failed `docker run` has the status `created`.
_DOWN: Final = ("exited", "created")
#: The names that Docker chooses. A repeated `docker run` without a name creates a second container.
_GENERATED_NAME: Final = re.compile(r"/[a-z]+_[a-z]+\d?")
#: Docker shows an empty one as null until it has loaded the container again at its own start.
_DNS_LISTS: Final = ("Dns", "DnsOptions", "DnsSearch")


class FailedContainer(NamedTuple):
    """A container whose last start failed."""

    id: str
    name: str
    reason: str
    has_restart_policy: bool
    #: The end of its last run, as in RFC 3339.
    stopped_at: str
    #: The names of its networks.
    networks: frozenset[str]
    #: It was connected to a network after its last run.
    is_newly_connected: bool
    #: The IDs or names of the containers that must be running when it starts.
    needs: frozenset[str]
    fingerprint: str = ""
    dependencies: Dependencies = Dependencies()
    #: The time of its creation, as in RFC 3339; empty if it has run since.
    created_at: str = ""

    @property
    def awaits_mesh(self) -> bool:
        """Whether a running plugin has refused it for the time being."""
        return _MESH_NOT_READY.search(self.reason) is not None


def list_failed(
    client: Docker, network_ids: Collection[str], retried: Collection[str] = ()
) -> Iterator[FailedContainer]:
    """Yield the containers on these networks that weave has kept from starting, oldest first.

    retried: the fingerprints of those that the plugin is trying to start. They count until they change.
    """
    if not network_ids:
        return
    # The ID is empty until a container has started successfully on the network it was connected to.
    wanted = {*network_ids, ""}
    # The exit status rules nothing out: after a failed restart, Docker restores that of the last run.
    rows = (row for row in _list_rows(client, *_DOWN) if not _is_unnamed_and_new(row))
    on_networks = (row for row in rows if any(entry.network_id in wanted for entry in read_endpoints(row)))
    for details in inspect_rows(client, on_networks).details:
        is_retried = _has_error(details, _MESH_NOT_READY) and take_fingerprint(details) in retried
        if is_retried or failed_without_plugin(details):
            yield _to_failed(details)


def list_failed_dependents(client: Docker) -> Iterator[FailedContainer]:
    """Yield the containers that failed to start because one that they need was down, oldest first."""
    candidates = filter(_may_have_failed, _list_rows(client, "exited"))
    for details in inspect_rows(client, candidates).details:
        if _has_error(details, _NEEDED_STOPPED):
            yield _to_failed(details)


def _may_have_failed(row: ContainerRow) -> bool:
    """A failed start sets another exit status than 0, but a sidecar's failed restart keeps the last one."""
    return not (row.get("Status") or "").startswith("Exited (0)") or read_mode(row).startswith("container:")


def _list_rows(client: Docker, *statuses: str) -> Sequence[ContainerRow]:
    return list_container_rows(client, all=True, filters={"status": list(statuses)})[::-1]


def _is_unnamed_and_new(row: ContainerRow) -> bool:
    """Whether the row already shows that `failed_without_plugin` is false, which saves an inspection."""
    return row.get("State") == "created" and _GENERATED_NAME.fullmatch(f"/{read_row_name(row)}") is not None


def failed_without_plugin(details: ContainerDetails) -> bool:
    """Whether the container failed to start because the plugin was missing.

    If it has run before and has a restart policy, it also counts if the plugin was waiting for other hosts.
    One that has never run counts only with a restart policy, and with a name that its user has chosen.
    """
    if details["State"]["Status"] == "created":
        is_named = not _GENERATED_NAME.fullmatch(details["Name"])
        return is_named and has_restart_policy(details) and _has_error(details, _WEAVE_DOWN)
    return _has_error(details, _WEAVE_DOWN) or (
        has_restart_policy(details) and _has_error(details, _MESH_NOT_READY)
    )


def _has_error(details: ContainerDetails, reason: re.Pattern[str]) -> bool:
    state = details["State"]
    return state["Status"] in _DOWN and reason.search(state.get("Error") or "") is not None


def _to_failed(details: ContainerDetails) -> FailedContainer:
    networks = read_networks(details)
    return FailedContainer(
        id=details["Id"],
        name=details["Name"].removeprefix("/"),
        reason=str(details["State"]["Error"]),
        has_restart_policy=has_restart_policy(details),
        stopped_at=details["State"].get("FinishedAt") or "",
        networks=frozenset(networks),
        is_newly_connected=not all(entry.get("NetworkID") for entry in networks.values()),
        needs=frozenset(_list_needed(details["HostConfig"])),
        fingerprint=take_fingerprint(details),
        dependencies=read_dependencies(details),
        created_at=details["Created"] if details["State"]["Status"] == "created" else "",
    )


def take_fingerprint(details: ContainerDetails) -> str:
    """Return a value that changes when the container starts, is updated or renamed, or changes networks."""
    host_config = dict(details.get("HostConfig", {}))
    for key in host_config.keys() & _DNS_LISTS:
        host_config[key] = host_config[key] or []
    settings = [details.get("Id"), details.get("Name"), host_config]
    text = json.dumps([*settings, details["State"].get("StartedAt"), sorted(read_networks(details))])
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _list_needed(host_config: ContainerHostConfig) -> Iterator[str]:
    """Only these modes, as `container:X`, and links make a start depend on another container."""
    for mode in (host_config.get("NetworkMode"), host_config.get("PidMode"), host_config.get("IpcMode")):
        kind, _, owner = (mode or "").partition(":")
        if kind == "container":
            yield owner
    for link in host_config.get("Links") or ():  # as in "/db:/web/alias"
        yield link.partition(":")[0].removeprefix("/")


def restart_failed(client: Docker, failed: FailedContainer) -> bool:
    """Start the container if it is still as it was listed; True if it was started. Raises DockerError."""
    details = inspect_container(client, failed.id)
    if details is None or details["State"]["Status"] not in _DOWN or _to_failed(details) != failed:
        return False
    with docker_errors(f"start container {failed.name}"), suppress(NotFound):
        client.api.start(failed.id)
        return True
    return False
