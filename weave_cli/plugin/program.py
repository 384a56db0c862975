"""The plugin's command line, startup and shutdown.

Order matters: listen before anything that may block, and remove the sockets before anything that takes time.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import MappingProxyType

from weave_cli import __version__
from weave_cli.api.presence import tell_router
from weave_cli.contracts.firewall_lock import keep_lock_shared
from weave_cli.contracts.host_names import HOST_FILES, keep_copies
from weave_cli.daemons.cancelling import cancel
from weave_cli.daemons.program import run_daemon, supervise
from weave_cli.daemons.socket_activation import take_handed_sockets
from weave_cli.host.run_directory import keep_router_linked
from weave_cli.logs import LEVELS
from weave_cli.names import (
    GLOBAL_DRIVER,
    HOST_PROCESSES,
    MESH_DRIVER,
    MESH_NETWORK,
    PLUGIN_SOCKET_DIRECTORY,
    PLUGIN_STATE,
    STATE_DIRECTORY,
    SWARM_DRIVER,
    SWARM_SOCKET,
)
from weave_cli.plugin.listener import Listener
from weave_cli.plugin.reconciler import RECONCILE_INTERVAL_S
from weave_cli.plugin.server import DriverServer
from weave_cli.plugin.wiring import DRIVERS, Plugin
from weave_cli.settings import Settings, plugin_look_s

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginArguments:
    """The parsed command line; an empty string disables a part."""

    log_level: str
    mesh_network_name: str
    wants_multicast_route: bool
    global_socket: str
    mesh_socket: str
    swarm_socket: str
    http_address: str
    journal: str


def read_options(arguments: Sequence[str], settings: Settings) -> PluginArguments:
    """Exits with status 2 and a message if an option is invalid."""
    parser = argparse.ArgumentParser(
        prog="weave plugin", description="Docker network plugin of weave.", allow_abbrev=False
    )
    parser.add_argument("--log-level", choices=tuple(LEVELS), default="info")
    parser.add_argument(
        "--mesh-network-name",
        default=MESH_NETWORK,
        metavar="NAME",
        help="name of the default network; empty for none",
    )
    parser.add_argument(
        "--no-multicast-route", action="store_true", help="add no multicast route to containers"
    )
    parser.add_argument(
        "--socket",
        default=f"{PLUGIN_SOCKET_DIRECTORY}/{GLOBAL_DRIVER}.sock",
        metavar="PATH",
        help="socket of the driver for multi-host networks; empty for none",
    )
    parser.add_argument(
        "--meshsocket",
        default=f"{PLUGIN_SOCKET_DIRECTORY}/{MESH_DRIVER}.sock",
        metavar="PATH",
        help="socket of the driver for the default network; empty for none",
    )
    parser.add_argument(
        "--managed",
        action="store_true",
        help=f"run as a managed plugin that only serves swarm networks, on {SWARM_SOCKET}",
    )
    parser.add_argument(
        "--http-addr", default=settings.http_address, metavar="IP:PORT", help="the router's HTTP API"
    )
    parser.add_argument(
        "--journal",
        default=f"{STATE_DIRECTORY}/{PLUGIN_STATE}/plugin.db",
        metavar="PATH",
        help="database that survives restarts",
    )
    parser.add_argument("--version", action="version", version=f"weave plugin {__version__}")
    parsed = parser.parse_args(arguments)
    return PluginArguments(
        log_level=parsed.log_level,
        mesh_network_name=parsed.mesh_network_name,
        wants_multicast_route=not parsed.no_multicast_route,
        global_socket="" if parsed.managed else parsed.socket,
        mesh_socket="" if parsed.managed else parsed.meshsocket,
        swarm_socket=f"{PLUGIN_SOCKET_DIRECTORY}/{SWARM_SOCKET}" if parsed.managed else "",
        http_address=parsed.http_addr,
        journal=parsed.journal,
    )


def main(arguments: Sequence[str], early: Mapping[str, Listener] = MappingProxyType({})) -> int:
    """Serve until SIGTERM or SIGINT; return the exit status. early: listening sockets by path."""
    handed = {path: Listener(socket=one, inode=None) for path, one in take_handed_sockets().items()}
    return run_daemon(arguments, read_options, partial(_serve, {**handed, **early}))


async def _serve(
    handed: Mapping[str, Listener], options: PluginArguments, settings: Settings, stop: asyncio.Event
) -> None:
    log.info("weave plugin %s, process %d", __version__, os.getpid())
    async with AsyncExitStack() as stack:
        plugin = Plugin(
            settings,
            http_address=options.http_address,
            journal_path=options.journal,
            wants_multicast_route=options.wants_multicast_route,
            interval_s=plugin_look_s() or RECONCILE_INTERVAL_S,
            drivers=(SWARM_DRIVER,) if options.swarm_socket else DRIVERS,
            handed=handed,
        )
        stack.push_async_callback(plugin.close)
        servers: list[DriverServer] = []
        if options.swarm_socket:
            servers.append(plugin.make_swarm_server(options.swarm_socket))
            await _open(servers[-1], stack)
        if options.mesh_socket:
            servers.append(plugin.make_mesh_server(options.mesh_socket))
            await _open(servers[-1], stack)
        is_global_open = bool(options.global_socket) and plugin.can_start_without_docker(
            options.global_socket
        )
        if is_global_open:
            servers.append(await plugin.make_global_server(options.global_socket))
            await _open(servers[-1], stack)
        await plugin.load()
        tasks = [supervise(name, run) for name, run in plugin.background().items()]
        if not options.swarm_socket:
            tasks.append(
                supervise(
                    "presence", partial(tell_router, options.http_address, "plugin", _describe(options))
                )
            )
            root = HOST_FILES if HOST_FILES.is_dir() else Path("/")
            tasks.append(
                supervise("router's socket", partial(keep_router_linked, options.http_address, root))
            )
        if HOST_FILES.is_dir():  # in a container that sees the host's files, for the router's container
            tasks.append(supervise("resolv.conf", keep_copies))
            tasks.append(supervise("lock of iptables", keep_lock_shared))
        stack.push_async_callback(lambda: cancel(*tasks))
        if options.mesh_socket and options.mesh_network_name:
            network = plugin.make_default_network(options.mesh_network_name)
            tasks.append(supervise("default network", network.run))
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, network.check_again)
        if options.global_socket:
            if not is_global_open:
                servers.append(await plugin.make_global_server(options.global_socket))
                await _open(servers[-1], stack)
            tasks.append(supervise("networks of all hosts", plugin.mesh_wide_networks.run))
        await stop.wait()
        log.info("stopping")
        await plugin.drain_endpoints()
        for server in servers:
            server.unlink()  # before anything that takes time


def _describe(options: PluginArguments) -> list[tuple[str, str]]:
    """For the router's report. Docker calls a driver after its socket."""
    return [
        ("socket", options.global_socket),
        ("driver", Path(options.global_socket).stem),
        ("mesh-socket", options.mesh_socket),
        ("mesh-driver", Path(options.mesh_socket).stem),
        ("proc", HOST_PROCESSES if HOST_FILES.is_dir() else "/proc"),
    ]


async def _open(server: DriverServer, stack: AsyncExitStack) -> None:
    await server.start()
    stack.push_async_callback(server.stop)
