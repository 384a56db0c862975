"""Checks of the plugin as Docker sees it: its sockets and networks."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final

from weave_cli.base.constants import GLOBAL_DRIVER, MESH_DRIVER, PLUGIN_CONTAINER, PLUGIN_DRIVERS
from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.cli.doctor.checks.lost_networks import check_lost_networks
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_restart, format_start
from weave_cli.daemon.plugin_options import CONTAINERS_MOUNT, CONTAINERS_OPTION
from weave_cli.deploy.plugin_sockets import DIRECTORY, find_socket_state
from weave_cli.deploy.specs import find_option
from weave_cli.diagnosis.daemons import describe_waiting
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.placements import list_cut_off
from weave_cli.engine import lookup, networks
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.connection.client import Docker, get_live, read_engine_facts
from weave_cli.engine.container_values import OurContainer, read_networks, read_row_name
from weave_cli.engine.restarts.failed_starts import list_failed, list_failed_dependents
from weave_cli.engine.restarts.reconnection import list_disconnected, list_missed_networks
from weave_cli.engine.restarts.start_order import list_keys, list_stages, select_dependents
from weave_cli.net.reserved_networks import is_refused_by

_OUR_SOCKETS: Final = (f"{MESH_DRIVER}.sock", f"{GLOBAL_DRIVER}.sock")
_ENDPOINT_DELAY_S: Final = 1.0
_START_COST: Final = "This runs their programs again, so leave out those that you no longer need"


def check_plugin(context: CheckContext) -> Iterator[Finding]:
    client = context.docker
    plugin = context.plugin
    is_running = plugin is not None and plugin.is_ours and plugin.is_running
    states = {path: state for path in sorted(DIRECTORY.glob("*.sock")) if (state := find_socket_state(path))}
    for path, state in states.items():
        yield _check_socket(context, path, state, is_running=is_running)
    if is_running and not any(path.name in _OUR_SOCKETS for path in states):
        yield failure(
            "plugin.socket",
            "the plugin is running, but its socket is missing",
            why="Docker cannot call it: docker run on its networks fails after 15 s",
            fix=format_restart(plugin),
        )
    if plugin is not None and is_running and not _can_correct_hosts_files(client, plugin):
        yield warning(
            "plugin.hosts-files",
            "the plugin was launched without access to the /etc/hosts files of this Docker engine",
            why="Docker 28.0 to 29.0 writes a container's own address as ::ffff:10.32.0.1, which"
            " 'hostname -i' then prints",
            fix=paste(Safe.RECREATE, "plugin") + advise("then restart the containers"),
        )
    plugin_networks = networks.list_our_networks(client)
    names = ", ".join(entry.name for entry in plugin_networks)
    if plugin_networks and not is_running:
        yield failure(
            "plugin.networks",
            f"Docker has plugin networks ({names}), but the plugin is not running",
            why="each Docker call that needs them takes 15 s or more, and so does Docker's start",
            fix=format_start(context, "plugin") + decide("Or disconnect this host", "weave stop"),
        )
    elif plugin_networks:
        yield ok("plugin.networks", f"plugin networks: {names}")
        # The check of the daemons names the containers that the plugin is still starting.
        if not (context.report and describe_waiting(context.report.get("PluginProblems", {}))):
            yield from _check_failed_starts(client)
        yield from check_lost_networks(client, list_cut_off(context.report) if context.report else ())
    default = context.config.network_name if is_running and context.ipam and not context.config_error else ""
    if default and not networks.list_named(client, default):
        rename = advise("Docker reserves that name; choose another one with --mesh-network-name")
        yield warning(
            "plugin.default-network",
            f"network {default} is missing",
            why=f"it was removed; docker run --net={default} fails",
            fix=rename
            if is_refused_by(read_engine_facts(client).version, default)
            else format_restart(plugin),
        )
    missed = list_missed_networks(client) if plugin_networks else ()
    for network in (network for network in plugin_networks if network.name in missed):
        yield from _check_disconnected(context, network.name, is_default=network.name == default)
    yield from _check_endpoints(get_live(client), plugin_networks)


def _check_endpoints(client: Docker, plugin_networks: Sequence[networks.WeaveNetwork]) -> Iterator[Finding]:
    """Docker also lists an endpoint without its container while that starts or stops."""
    if not (suspects := _list_bare_endpoints(plugin_networks)):
        return
    time.sleep(_ENDPOINT_DELAY_S)
    rows = {read_row_name(row): row for row in lookup.list_container_rows(client, all=True)}
    for network, _, name in sorted(suspects & _list_bare_endpoints(networks.list_our_networks(client))):
        if name not in rows or _is_refused(client, rows[name], network):
            yield warning(
                "plugin.endpoint",
                f"network {network} has an endpoint without a container: {name}",
                why="its name and address stay in use, and the network cannot be removed",
                fix=_advise_on_endpoint(network, name, has_namesake=name in rows),
            )


def _is_refused(client: Docker, row: ContainerRow, network: str) -> bool:
    """Whether the container's last start failed because an older endpoint has its name."""
    refusal = f"endpoint with name {read_row_name(row)} already exists in network {network}"
    return any(refusal in details["State"]["Error"] for details in lookup.inspect_rows(client, [row]).details)


def _advise_on_endpoint(network: str, name: str, *, has_namesake: bool) -> Fix:
    """Docker disconnects the container that has the name, and looks for an endpoint only if there is none."""
    disconnect = f"docker network disconnect -f {quote_word(network)} {quote_argument(name)}"
    if not has_namesake:
        return decide("If a container has that name by now, it loses the network", disconnect)
    return decide(
        f"This briefly renames the new container {name}, which the endpoint keeps from starting",
        f"docker rename {name} {name}-aside && {{ {disconnect}; docker rename {name}-aside {name}; }}",
    )


def _list_bare_endpoints(plugin_networks: Sequence[networks.WeaveNetwork]) -> set[tuple[str, str, str]]:
    """Return the network, ID and name of each endpoint that Docker lists without a container."""
    entries = ((network.name, entry) for network in plugin_networks for entry in network.attached)
    return {(network, entry.id, entry.name) for network, entry in entries if entry.id.startswith("ep-")}


def _check_disconnected(context: CheckContext, network: str, *, is_default: bool) -> Iterator[Finding]:
    """Name the stopped containers that are still on a removed network of this name."""
    containers = list(list_disconnected(context.docker, network))
    for container in containers:
        if container.is_lost:
            yield warning(
                "plugin.lost-container",
                f"container {container.name} refers to the ID of an earlier network {network},"
                " which was removed",
                why="Docker cannot start it any more",
                fix=advise(f"recreate it with --network={quote_word(network)}"),
            )
    names = [container.name for container in containers if not container.is_lost]
    if names and is_default:  # the plugin does not repair the networks that users create with Docker
        yield note(
            "plugin.disconnected",
            f"these stopped containers are still on an earlier network {network}: {', '.join(names)}",
            why="Docker cannot start them until the plugin reconnects them, which it does when it starts",
            fix=format_restart(context.plugin),
        )


def _can_correct_hosts_files(client: Docker, plugin: OurContainer) -> bool:
    """Whether the plugin can reach the containers' hosts files, if this engine needs them corrected.

    False after an upgrade to an engine that needs it, or a change of its data root.
    """
    directory = read_engine_facts(client).directory_to_correct
    if not directory:
        return True
    if plugin.is_service:
        return find_option(plugin.command, CONTAINERS_OPTION) == directory
    details = lookup.inspect_container(client, plugin.id)
    mounts = details.get("Mounts") if details else None
    sources = {mount.get("Destination"): mount.get("Source") for mount in mounts or ()}
    return sources.get(CONTAINERS_MOUNT) == directory


def _check_failed_starts(client: Docker) -> Iterator[Finding]:
    """Name the containers whose failed start the plugin does not repeat."""
    network_ids = [network.id for network in list_networks_using(client, PLUGIN_DRIVERS)]
    failed = list(list_failed(client, network_ids))
    candidates = list(list_failed_dependents(client))
    dependents = select_dependents(candidates, list_keys(failed))
    if names := [container.name for container in chain(*list_stages((*failed, *dependents)))]:
        yield note(
            "plugin.failed-starts",
            f"these containers failed to start while weave was not running: {', '.join(names)}",
            why="the plugin starts only those that have just failed, or have run with a restart policy",
            fix=decide(_START_COST, f"docker start {' '.join(names)}"),
        )
    others = [container for container in candidates if container not in dependents]
    running = _list_running_keys(client, network_ids) if others else ()
    if names := [container.name for container in select_dependents(others, running)]:
        yield note(
            "plugin.failed-starts",
            f"these containers failed to start while one that they need was down: {', '.join(names)}",
            why="that container is running now, but Docker does not try again",
            fix=decide(_START_COST, f"docker start {' '.join(names)}"),
        )


def _list_running_keys(client: Docker, network_ids: Collection[str]) -> Iterator[str]:
    """Yield the IDs and names of the running containers on these networks."""
    for row in lookup.list_container_rows(client):
        if any(entry.get("NetworkID") in network_ids for entry in read_networks(row).values()):
            yield from (row["Id"], read_row_name(row))


def _check_socket(context: CheckContext, path: Path, state: str, *, is_running: bool) -> Finding:
    if state == "responds":
        return ok("plugin.socket", f"{path} responds")
    if path.name not in _OUR_SOCKETS:
        return warning(
            "plugin.foreign-socket",
            f"no response on {path}, which belongs to another plugin",
            why="commands such as docker volume ls wait 15 s for it",
            fix=advise("Start that plugin.")
            + decide("Without the socket, Docker cannot find it", f"rm {quote_word(str(path))}"),
        )
    restart = format_restart(context.plugin, PLUGIN_CONTAINER)
    if state == "silent":
        return failure(
            "plugin.socket",
            f"{path} accepts connections but does not respond",
            why="docker run and docker inspect wait for it",
            fix=restart,
        )
    return failure(
        "plugin.socket",
        f"no listener on {path}",
        why="each Docker call that needs the plugin takes 15 s or more, and so does Docker's start",
        fix=restart if is_running else format_start(context, "plugin"),
    )
