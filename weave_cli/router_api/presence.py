"""Tells the router that the plugin or the proxy runs, and which of its tasks keep failing."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import RouterError
from weave_cli.daemon.supervision import list_failing_tasks
from weave_cli.daemon.tasks import time_to_tick
from weave_cli.router_api import endpoints
from weave_cli.router_api.aio import AsyncRouterClient

_REGISTER_RETRY_S: Final = 1.0
_REPORT_INTERVAL_S: Final = 10.0


async def keep_daemon_registered(http_address: str, daemon: str, facts: Iterable[tuple[str, str]]) -> None:
    """Keep the daemon, `plugin` or `proxy`, listed in the router's report. Runs until cancelled."""
    call = endpoints.register_daemon(daemon, tuple(facts))
    async with AsyncRouterClient(http_address) as router:
        while True:
            with suppress(RouterError):
                await router.send(call)
            await asyncio.sleep(_REGISTER_RETRY_S)


async def report_failing_tasks(http_address: str, daemon: str) -> None:
    """Keep the daemon's failing tasks listed in the router's report. A healthy daemon sends nothing."""
    has_listed = False
    async with AsyncRouterClient(http_address) as router:
        while True:
            await asyncio.sleep(time_to_tick(_REPORT_INTERVAL_S))
            failing = [(entry.task, entry.error) for entry in list_failing_tasks()]
            if failing or has_listed:
                has_listed = True
                with suppress(RouterError):  # it is down
                    await router.send(endpoints.put_failing_tasks(daemon, failing))
                    has_listed = bool(failing)
