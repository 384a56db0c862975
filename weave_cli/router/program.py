"""Starts the router, and reports why it ends."""

from __future__ import annotations

import asyncio
import logging
import signal
import sys
from collections.abc import Sequence

from weave_cli import __version__
from weave_cli.base.errors import WeaveError
from weave_cli.base.logs import log_fatal, start_logging
from weave_cli.router.assembly import Router
from weave_cli.router.options import Options, parse_options

log = logging.getLogger(__name__)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the router until it is told to stop; returns the exit status."""
    try:
        options = parse_options(sys.argv[1:] if arguments is None else arguments)
        start_logging(options.log_level)
        log.info("weave router %s: %s", __version__, " ".join(sys.argv[1:]))
        asyncio.run(_run(options))
    except WeaveError as error:
        log_fatal(error)
        return error.exit_status
    return 0


async def _run(options: Options) -> None:
    # weaveDNS answers in its own thread: this lets it run soon even while a long message is encoded here.
    sys.setswitchinterval(0.0005)
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    router = Router(options)
    try:
        await router.start(stopping)
        await stopping.wait()
        log.info("stopping")
    finally:
        await router.stop()
