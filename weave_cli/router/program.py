"""Starts and stops the router."""

from __future__ import annotations

import asyncio
import logging
import sys

from weave_cli import __version__
from weave_cli.daemon.program import run_daemon
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.assembly import Router
from weave_cli.router.container_files import restore_files, save_files
from weave_cli.router.options import parse_options

log = logging.getLogger(__name__)


def main() -> int:
    """Serve until SIGTERM or SIGINT, and return the exit status."""
    return run_daemon(lambda: parse_options(sys.argv[1:]), _serve)


async def _serve(options: RouterOptions, stop: asyncio.Event) -> None:
    log.info("weave router %s: %s", __version__, " ".join(sys.argv[1:]))
    # weaveDNS has its own thread. A short interval keeps it responsive while this one encodes messages.
    sys.setswitchinterval(0.0005)
    restore_files(options)
    router = Router(options)
    try:
        await router.start(stop)
        if router.is_ready:
            save_files(options)
        await stop.wait()
        log.info("stopping")
    finally:
        await router.stop()
