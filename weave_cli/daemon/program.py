"""Runs a daemon: logging, limits, signals, exit status, and the record of a fatal error."""

from __future__ import annotations

import asyncio
import gc
import logging
import signal
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from weave_cli.base.errors import WeaveError
from weave_cli.base.logs import start_logging
from weave_cli.daemon.descriptors import raise_file_limit
from weave_cli.daemon.event_loop import run_event_loop
from weave_cli.daemon.exit_record import format_exit_record
from weave_cli.daemon.options import DaemonOptions

log = logging.getLogger(__name__)

OptionsT = TypeVar("OptionsT", bound=DaemonOptions)


def run_daemon(
    read_options: Callable[[], OptionsT],
    serve: Callable[[OptionsT, asyncio.Event], Coroutine[Any, Any, None]],
) -> int:
    """Run `serve` and return the exit status. SIGTERM and SIGINT set the event that `serve` receives."""

    async def run(options: OptionsT) -> None:
        stop = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        await serve(options, stop)

    raise_file_limit()
    try:
        options = read_options()
        start_logging(options.log_level)
        gc.freeze()  # shortens the pauses for garbage collection: modules are never freed
        run_event_loop(run(options))
    except WeaveError as error:
        if not logging.getLogger().handlers:  # the options could not be read
            start_logging("info")
        for line in filter(None, f"{error.message}\n{error.hint or ''}".split("\n")):
            log.critical("%s", line)
        log.critical("%s", format_exit_record(error))
        return error.exit_status
    finally:
        gc.freeze()  # skips the garbage collection of all modules at exit
    return 0
