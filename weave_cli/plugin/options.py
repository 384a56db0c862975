"""The plugin's command line."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from weave_cli import __version__
from weave_cli.base import names
from weave_cli.base.logs import LEVELS
from weave_cli.base.settings import Settings


class PluginOptions(argparse.Namespace):
    """An empty string disables a part."""

    log_level: str
    mesh_network_name: str
    wants_multicast_route: bool
    global_socket: str
    mesh_socket: str
    swarm_socket: str = ""
    managed: bool
    http_address: str
    journal: str


def read_options(arguments: Sequence[str], settings: Settings) -> PluginOptions:
    """Exits with status 2 and a message if an option is invalid."""
    parser = argparse.ArgumentParser(
        prog="weave plugin", description="Docker network plugin of weave.", allow_abbrev=False
    )
    add = parser.add_argument
    add("--log-level", choices=tuple(LEVELS), default="info")
    add("--mesh-network-name", metavar="NAME", help="name of the default network; empty for none")
    add(
        "--no-multicast-route",
        dest="wants_multicast_route",
        action="store_false",
        help="add no multicast route to containers",
    )
    add("--socket", dest="global_socket", metavar="PATH", help="for multi-host networks; empty for none")
    add("--meshsocket", dest="mesh_socket", metavar="PATH", help="for the default network; empty for none")
    add("--managed", action="store_true", help="run as a managed plugin that only serves swarm networks")
    add("--http-addr", dest="http_address", metavar="IP:PORT", help="the router's HTTP API")
    add("--journal", metavar="PATH", help="database that survives restarts")
    add("--version", action="version", version=f"weave plugin {__version__}")
    parser.set_defaults(
        mesh_network_name=names.MESH_NETWORK,
        global_socket=f"{names.PLUGIN_SOCKET_DIRECTORY}/{names.GLOBAL_DRIVER}.sock",
        mesh_socket=f"{names.PLUGIN_SOCKET_DIRECTORY}/{names.MESH_DRIVER}.sock",
        http_address=settings.http_address,
        journal=f"{names.STATE_DIRECTORY}/{names.PLUGIN_STATE}/plugin.db",
    )
    options = parser.parse_args(arguments, PluginOptions())
    if options.managed:
        options.global_socket = options.mesh_socket = ""
        options.swarm_socket = f"{names.PLUGIN_SOCKET_DIRECTORY}/{names.SWARM_SOCKET}"
    return options
