"""Finds and repairs containers that cannot start because of weave's networks.

At boot Docker starts containers only once, in any order. If the plugin is not up yet, they fail and stay
down. Docker keeps the error message until the next successful start, which tells them from containers that
somebody stopped.

Docker also removes networks that stopped containers use, and only accepts the same network id when it starts
them. They have to be connected to the new network of that name.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from docker.errors import NotFound
from docker.utils import version_lt

from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.names import (
    ABSENCE_FILE,
    GLOBAL_DRIVER,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    SWARM_DRIVER,
    SWARM_SOCKET,
)
from weave_cli.engine.client import Docker, docker_errors, list_container_rows
from weave_cli.engine.endpoint_options import MAC_OPTION
from weave_cli.engine.facts import Facts
from weave_cli.engine.lookup import inspect_container
from weave_cli.engine.networks import list_rows

_DRIVERS: Final = "|".join((MESH_DRIVER, GLOBAL_DRIVER, SWARM_DRIVER))
#: A managed plugin's socket is in a directory named after its id.
_SOCKETS: Final = rf"(({MESH_DRIVER}|{GLOBAL_DRIVER})\.sock|[0-9a-f]{{64}}/{re.escape(SWARM_SOCKET)})"
_CALL: Final = r"\b(NetworkDriver|IpamDriver)\.\w+: "
_NO_ADDRESS: Final = r"(no address\b[^:]*: )?"
_ID: Final = re.compile("[0-9a-f]{1,64}")
#: API versions: `--mac-address` is a setting of the endpoint from the first on, and is not shown with the
#: container from the second on.
_MAC_IN_ENDPOINT: Final = "1.44"
_MAC_NOT_SHOWN: Final = "1.52"
#: Settings of an endpoint that Docker keeps for a stopped container.
_CONFIGURED: Final = ("IPAMConfig", "Links", "GwPriority")
_STOPPED: Final = ("created", "exited", "dead")
#: The plugin's answer to a request for an address while Docker starts hundreds of containers.
STARTS_LATER: Final = "the weave plugin starts this container when Docker is up"
#: Docker's error messages for a missing plugin or router. They must name weave's drivers or messages, because
#: the container may also use networks of other plugins.
_PLUGIN_MISSING: Final = re.compile(
    "|".join(
        (
            rf"{re.escape(ABSENCE_FILE)}(?![\w-])",
            rf"(?<!volume plugin {MESH_DRIVER}: )(?<!volume plugin {GLOBAL_DRIVER}: )"
            rf'plugin "({_DRIVERS})" not found',
            rf"dial unix {PLUGIN_SOCKET_DIRECTORY}/{_SOCKETS}: connect: ",
            rf'Post "?http://{quote(PLUGIN_SOCKET_DIRECTORY, safe="")}%2F{_SOCKETS.replace("/", "%2F")}/',
            rf"{_CALL}the weave plugin (timed out after|was not done with it within) ",
            rf"{_CALL}{_NO_ADDRESS}the weave router is not running",
            # Docker keeps the message of an earlier release over an upgrade.
            rf"{_CALL}{_NO_ADDRESS}weave container is not present\. Have you launched it\?",
            rf"{_CALL}{_NO_ADDRESS}the router did not answer (GET|POST|PUT|DELETE) /",
            rf"{_CALL}\S+ bridge not present\. Did you launch weave\?",
            rf"{_CALL}{STARTS_LATER}",
            # Once that was done, they can start.
            rf"{_CALL}this host \S+ is a copy of .*: run 'weave rejoin' here",
        )
    )
)

#: Docker's error for `--net=container:X` while X does not run.
_OWNER_STOPPED: Final = re.compile(r"cannot join network\b.* of a non running container")


class FailedContainer(NamedTuple):
    """A container that Docker should have started."""

    id: str
    name: str
    reason: str


def list_failed(client: Docker, network_ids: Collection[str]) -> Iterator[FailedContainer]:
    """Those on one of the networks."""
    if not network_ids:
        return
    # The id is empty while a container has not run on the network that it was connected to, or failed to.
    wanted = {*network_ids, ""}
    rows = list_container_rows(client, all=True, filters={"status": ["exited"]})
    for row in rows:
        entries = ((row.get("NetworkSettings") or {}).get("Networks") or {}).values()
        if wanted.isdisjoint(entry.get("NetworkID") or "" for entry in entries):
            continue
        facts = inspect_container(client, row["Id"])
        if facts is not None and failed_without_plugin(facts):
            yield _to_failed(facts)


def list_sharing(client: Docker) -> dict[str, list[FailedContainer]]:
    """Those that failed because the X of their `--net=container:X` was down, by X: an id or a name."""
    found: dict[str, list[FailedContainer]] = {}
    for row in list_container_rows(client, all=True, filters={"status": ["exited"]}):
        kind, _, owner = ((row.get("HostConfig") or {}).get("NetworkMode") or "").partition(":")
        facts = inspect_container(client, row["Id"]) if kind == "container" else None
        if facts is not None and _failed(facts, _OWNER_STOPPED):
            found.setdefault(owner, []).append(_to_failed(facts))
    return found


def failed_without_plugin(facts: Facts) -> bool:
    """Does the container have a restart policy, but failed to start because the plugin was missing?"""
    return _failed(facts, _PLUGIN_MISSING)


def _failed(facts: Facts, reason: re.Pattern[str]) -> bool:
    state = facts["State"]
    policy = ((facts.get("HostConfig") or {}).get("RestartPolicy") or {}).get("Name") or "no"
    error = state.get("Error") or ""
    return state["Status"] == "exited" and policy != "no" and reason.search(error) is not None


def _to_failed(facts: Facts) -> FailedContainer:
    return FailedContainer(
        id=facts["Id"], name=facts["Name"].removeprefix("/"), reason=str(facts["State"]["Error"])
    )


def restart_failed(client: Docker, failed: FailedContainer) -> bool:
    """Start it if it still has the same problem; True if we did. Raises DockerError."""
    facts = inspect_container(client, failed.id)
    if facts is None or not (failed_without_plugin(facts) or _failed(facts, _OWNER_STOPPED)):
        return False
    with docker_errors(f"start container {failed.name}"):
        try:
            client.api.start(failed.id)
        except NotFound:
            return False
    return True


class DisconnectedContainer(NamedTuple):
    """A stopped container whose network was removed."""

    id: str
    name: str
    endpoint: Mapping[str, Any]
    """EndpointSettings of Docker's API, as they were configured."""
    is_lost: bool = False
    """It was created with the id of that network, and Docker will not start it on another one."""

    def describe_connecting(self, network: str) -> str:
        """The command that does the same as `reconnect`, as far as Docker's command line can."""
        fixed = self.endpoint.get("IPAMConfig") or {}
        keys = (("--ip", "IPv4Address"), ("--ip6", "IPv6Address"))
        options = [f"{option}={fixed[key]} " for option, key in keys if fixed.get(key)]
        options += (f"--alias={quote_word(alias)} " for alias in self.endpoint.get("Aliases") or ())
        return f"docker network connect {''.join(options)}{quote_argument(network)} {self.name}"


def list_disconnected(client: Docker, network: str) -> Iterator[DisconnectedContainer]:
    """Containers whose network of that name is gone."""
    present = {row["Id"]: row["Name"] for row in list_rows(client)}
    rows = list_container_rows(client, all=True, filters={"status": list(_STOPPED)})
    for row in rows:
        entry = ((row.get("NetworkSettings") or {}).get("Networks") or {}).get(network)
        if entry is None:
            continue
        mode = (row.get("HostConfig") or {}).get("NetworkMode") or ""
        is_lost = _needs_network_id(client) and _is_id_of_none(mode, present)
        # One that never ran has no id yet, and takes the network of that name when it starts.
        is_disconnected = bool(entry.get("NetworkID")) and entry["NetworkID"] not in present
        facts = inspect_container(client, row["Id"]) if is_lost or is_disconnected else None
        if facts is not None:
            yield DisconnectedContainer(
                id=facts["Id"],
                name=facts["Name"].removeprefix("/"),
                endpoint=_read_endpoint(client, facts, network),
                is_lost=is_lost,
            )


def _needs_network_id(client: Docker) -> bool:
    """Since version 25 the engine looks for the network that `docker run --network` named at each start."""
    return not version_lt(client.api.api_version, _MAC_IN_ENDPOINT)


def _is_id_of_none(mode: str, present: Mapping[str, str]) -> bool:
    """Whether a container's network mode is the id of a network, or its beginning, that is not there."""
    return (
        _ID.fullmatch(mode) is not None
        and mode not in present.values()
        and not any(network_id.startswith(mode) for network_id in present)
    )


def _read_endpoint(client: Docker, facts: Facts, network: str) -> Mapping[str, Any]:
    """What was configured for the endpoint; leaves out what Docker found itself."""
    shown: Mapping[str, Any] = facts["NetworkSettings"]["Networks"][network]
    kept = {key: shown[key] for key in _CONFIGURED if shown.get(key)}
    options = dict(shown.get("DriverOpts") or {})
    if facts["HostConfig"]["NetworkMode"] == network and (mac := _read_mac(client, facts)):
        options[MAC_OPTION] = mac
    aliases = [one for one in shown.get("Aliases") or () if not facts["Id"].startswith(one)]
    return {**kept, "DriverOpts": options, "Aliases": aliases}


def _read_mac(client: Docker, facts: Facts) -> str:
    """That of `--mac-address`; empty if the container has none, or keeps it without our help.

    For a stopped container Docker shows it only here, and not any more in version 1.52 of its API.
    """
    api: Any = client.api
    if version_lt(api.api_version, _MAC_IN_ENDPOINT):
        return ""
    if version_lt(api.api_version, _MAC_NOT_SHOWN):
        return facts["Config"].get("MacAddress") or ""
    with docker_errors(f"inspect container {facts['Name'].removeprefix('/')}"):
        answer = api._get(f"{api.base_url}/v{_MAC_IN_ENDPOINT}/containers/{facts['Id']}/json")
        api._raise_for_status(answer)
        config: Facts = answer.json()["Config"]
    return config.get("MacAddress") or ""


def reconnect(client: Docker, container: DisconnectedContainer, network: str) -> None:
    """Connect it to the current network of that name, with all settings of its endpoint."""
    api: Any = client.api
    with docker_errors(f"connect container {container.name} to network {network}"):
        try:
            api.disconnect_container_from_network(container.id, network, force=True)
            # The SDK's own call knows no gateway priority.
            answer = api._post_json(
                api._url("/networks/{0}/connect", network),
                data={"Container": container.id, "EndpointConfig": dict(container.endpoint)},
            )
            api._raise_for_status(answer)
        except NotFound:  # removed in the meantime
            return
