"""The plugin as Docker sees it: its sockets and networks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from weave_cli.base.escaping import quote_argument, quote_word
from weave_cli.base.names import GLOBAL_DRIVER, MESH_DRIVER
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, ok, warning
from weave_cli.deploy.plugin_sockets import DIRECTORY, find_socket_state
from weave_cli.deploy.specs import find_mesh_network_name
from weave_cli.engine import networks
from weave_cli.engine.recovery import list_disconnected

_OUR_SOCKETS: Final = (f"{MESH_DRIVER}.sock", f"{GLOBAL_DRIVER}.sock")


def check_plugin(around: Circumstances) -> Iterator[Finding]:
    client, plugin = around.docker, around.plugin
    runs = plugin is not None and plugin.is_ours and plugin.is_running
    states = {path: state for path in sorted(DIRECTORY.glob("*.sock")) if (state := find_socket_state(path))}
    for path, state in states.items():
        yield _check_socket(path, state, runs=runs)
    if runs and not any(path.name in _OUR_SOCKETS for path in states):
        yield failure(
            "plugin.socket",
            "the plugin runs, but its socket is gone",
            why="Docker cannot call it: docker run on its networks fails after 15 s",
            mend="docker restart weaveplugin",
        )
    found = networks.list_our_networks(client)
    names = ", ".join(one.name for one in found)
    if found and not runs:
        yield failure(
            "plugin.networks",
            f"Docker has networks of the plugin ({names}), but the plugin does not run",
            why="each Docker call that needs them takes 15 s or more, and so does Docker's start",
            mend="weave launch-plugin; or, if you do not need it: weave stop",
        )
    elif found:
        yield ok("plugin.networks", f"networks of the plugin: {names}")
    default = find_mesh_network_name(plugin.command) if plugin and runs and around.ipam else ""
    if default and not networks.inspect_network(client, default):
        yield warning(
            "plugin.default-network",
            f"network {default} is missing",
            why=f"it was removed; docker run --net={default} fails",
            mend="docker restart weaveplugin",
        )
    lost = (
        (net.name, one.name) for net in found for one in list_disconnected(client, net.name) if one.is_lost
    )
    for network, container in lost:
        yield warning(
            "plugin.lost-container",
            f"container {container} was created with the id of a network {network} that was removed",
            why="Docker cannot start it any more",
            mend=f"create it again with --network={quote_word(network)}",
        )
    stale = ((net.name, one.name) for net in found for one in net.attached if one.id.startswith("ep-"))
    for network, endpoint in stale:
        yield warning(
            "plugin.endpoint",
            f"network {network} has an endpoint without a container: {endpoint}",
            why="its name and address stay in use, and the network cannot be removed",
            mend=f"docker network disconnect -f {quote_word(network)} {quote_argument(endpoint)}",
        )


def _check_socket(path: Path, state: str, *, runs: bool) -> Finding:
    if state == "answers":
        return ok("plugin.socket", f"{path} answers")
    if path.name not in _OUR_SOCKETS:
        return warning(
            "plugin.foreign-socket",
            f"nobody answers on {path}, a plugin that is not ours",
            why="commands such as docker volume ls wait 15 s for it",
            mend=f"Start that plugin, or: rm {quote_word(str(path))}",
        )
    if state == "silent":
        return failure(
            "plugin.socket",
            f"{path} accepts connections but does not answer",
            why="docker run and docker inspect wait for it",
            mend="docker restart weaveplugin",
        )
    return failure(
        "plugin.socket",
        f"nobody listens on {path}",
        why="each Docker call that needs the plugin takes 15 s or more, and so does Docker's start",
        mend="docker restart weaveplugin" if runs else "weave launch-plugin",
    )
