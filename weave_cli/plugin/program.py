"""Starts the plugin. It listens before its slow imports, so that Docker's calls queue instead of failing."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from weave_cli import __version__
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.settings import read_settings
from weave_cli.daemon.plugin_options import PluginOptions
from weave_cli.daemon.program import run_daemon
from weave_cli.daemon.unix_sockets import take_systemd_sockets
from weave_cli.plugin.listener import DriverSocket, listen
from weave_cli.plugin.options import read_options
from weave_cli.router_api.health_file import health_file
from weave_cli.router_api.health_writer import HealthWriter

log = logging.getLogger(__name__)


def main(arguments: Sequence[str], early: Mapping[str, DriverSocket]) -> int:
    """Serve until SIGTERM or SIGINT, and return the exit status. early: listening sockets by path."""
    activated = {
        path: DriverSocket(socket=inherited, inode=None) for path, inherited in take_systemd_sockets().items()
    }
    return run_daemon(
        lambda: read_options(arguments, read_settings()), partial(_serve, {**activated, **early})
    )


async def _serve(sockets: dict[str, DriverSocket], options: PluginOptions, stop: asyncio.Event) -> None:
    log.info("weave plugin %s, process %d", __version__, os.getpid())
    with ExitStack() as stack:
        health = None
        if not options.managed:  # a swarm's managed plugin cannot write to the host's /run
            root = HOST_FILES if HOST_FILES.is_dir() else Path("/")
            health = HealthWriter(health_file("plugin", options.http_address, root))
            stack.callback(health.start().cancel)
        for path in (options.global_socket, options.mesh_socket):
            if path and path not in sockets:
                sockets[path] = listen(path)
                stack.callback(sockets[path].unlink, path)
        from weave_cli.plugin.wiring import Plugin

        await Plugin(options, read_settings(), sockets, health).serve(stop)
