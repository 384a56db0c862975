"""Keeps the health file of the plugin or the proxy current. `health_file` describes that file."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file
from weave_cli.daemon.supervision import list_failing_tasks, supervise
from weave_cli.daemon.tasks import POLL_INTERVAL_S, time_to_tick
from weave_cli.router_api.health_file import Health, encode_health
from weave_cli.router_api.report.plugin_problems import PluginProblems

_INTERVAL_S: Final = 2 * POLL_INTERVAL_S


class HealthWriter:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._problems = PluginProblems()
        self._written: Health | None = None

    def start(self) -> asyncio.Task[None]:
        """Write the file now, in case the daemon fails to start, and then until the task is cancelled."""
        self._update()
        return supervise("health file", self._run)

    def set_problems(self, problems: PluginProblems) -> None:
        self._problems = problems
        self._update()

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(time_to_tick(_INTERVAL_S))
            self._update()

    def _update(self) -> None:
        """Errors are ignored: the directory is missing until the router's first start."""
        health = Health({entry.task: entry.error for entry in list_failing_tasks()}, self._problems)
        try:
            # The router can write to this directory, and must not redirect a daemon that has more privileges.
            os.utime(self._path, follow_symlinks=False)
        except OSError:
            self._written = None
        if health != self._written:
            with suppress(OSError):
                replace_file(self._path, encode_health(health), mode=0o600)
                self._written = health
