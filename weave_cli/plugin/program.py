"""Starts the plugin. It listens before slow imports: Docker's calls wait at a socket, but fail without."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial

from weave_cli import __version__
from weave_cli.base.settings import Settings
from weave_cli.daemon.program import run_daemon
from weave_cli.daemon.socket_activation import take_handed_sockets
from weave_cli.plugin.listener import DriverSocket, listen
from weave_cli.plugin.options import PluginOptions, read_options

log = logging.getLogger(__name__)


def main(arguments: Sequence[str], early: Mapping[str, DriverSocket]) -> int:
    """Serve until SIGTERM or SIGINT; return the exit status. early: listening sockets by path."""
    handed = {path: DriverSocket(socket=one, inode=None) for path, one in take_handed_sockets().items()}
    return run_daemon(arguments, read_options, partial(_serve, {**handed, **early}))


async def _serve(
    sockets: dict[str, DriverSocket], options: PluginOptions, settings: Settings, stop: asyncio.Event
) -> None:
    log.info("weave plugin %s, process %d", __version__, os.getpid())
    with ExitStack() as stack:
        if (path := options.mesh_socket) and path not in sockets:
            sockets[path] = listen(path)
            stack.callback(sockets[path].unlink, path)
        from weave_cli.plugin.wiring import Plugin

        await Plugin(options, settings, sockets).serve(stop)
