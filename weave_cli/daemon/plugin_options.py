"""Declares the plugin's options."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.base import constants
from weave_cli.daemon.options import DaemonOptions, Section, multicast_switch, only_networks_option
from weave_cli.net.reserved_networks import check_not_reserved

#: Where the plugin's container has Docker's directory of containers, on engines that need it.
CONTAINERS_MOUNT: Final = "/weave/containers"
CONTAINERS_OPTION: Final = "--containers-dir"


def _normalize_network(text: str) -> str:
    check_not_reserved(text)
    return text.strip()


@dataclass(frozen=True, kw_only=True)
class PluginOptions(DaemonOptions):
    """The plugin's command line. An empty string disables the network or socket."""

    mesh_network_name: str = Section.NETWORK.option(
        "--mesh-network-name",
        "NAME",
        "Docker network to create; empty: none (default weave)",
        default=constants.MESH_NETWORK,
        normalize=_normalize_network,
        reaches_managed=False,
    )
    wants_multicast_route: bool = multicast_switch()
    only_networks: tuple[str, ...] = only_networks_option()
    global_socket: str = Section.INTERNAL.option(
        "--socket",
        "PATH",
        "Socket of the driver for multi-host networks; empty: none",
        default=f"{constants.PLUGIN_SOCKET_DIRECTORY}/{constants.GLOBAL_DRIVER}.sock",
    )
    mesh_socket: str = Section.INTERNAL.option(
        "--meshsocket",
        "PATH",
        "Socket of the driver for the default network; empty: none",
        default=f"{constants.PLUGIN_SOCKET_DIRECTORY}/{constants.MESH_DRIVER}.sock",
    )
    swarm_socket: str = ""
    managed: bool = Section.INTERNAL.switch(
        "--managed", "Run as a managed plugin that serves only swarm networks"
    )
    http_address: str = Section.INTERNAL.option("--http-addr", "IP:PORT", "The router's HTTP API")
    containers_directory: str = Section.INTERNAL.option(
        CONTAINERS_OPTION,
        "PATH",
        "Docker's directory of containers, in which to correct /etc/hosts if it exists",
        default=CONTAINERS_MOUNT,
    )
    journal: str = Section.INTERNAL.option(
        "--journal",
        "PATH",
        "Database that survives restarts",
        default=f"{constants.STATE_DIRECTORY}/{constants.PLUGIN_STATE}/plugin.db",
    )
