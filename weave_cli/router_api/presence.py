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
from weave_cli.router_api.sync import RouterUnreachableError

_REGISTER_RETRY_S: Final = 1.0
#: Routers of 0.2.0 and earlier do not support registration.
_UNSUPPORTED_RETRY_S: Final = 60.0
_REPORT_INTERVAL_S: Final = 10.0


async def keep_daemon_registered(http_address: str, daemon: str, facts: Iterable[tuple[str, str]]) -> None:
    """Keep the daemon, `plugin` or `proxy`, listed in the router's report. Runs until cancelled."""
    call = endpoints.register_daemon(daemon, tuple(facts))
    async with AsyncRouterClient(http_address) as router:
        while True:
            delay_s = _REGISTER_RETRY_S
            try:
                await router.send(call)
            except RouterUnreachableError:
                pass
            except RouterError:
                delay_s = _UNSUPPORTED_RETRY_S
            await asyncio.sleep(delay_s)


async def report_failing_tasks(http_address: str, daemon: str) -> None:
    """Keep the daemon's failing tasks listed in the router's report. A healthy daemon sends nothing."""
    has_listed = False
    async with AsyncRouterClient(http_address) as router:
        while True:
            await asyncio.sleep(time_to_tick(_REPORT_INTERVAL_S))
            failing = [(entry.task, entry.error) for entry in list_failing_tasks()]
            if failing or has_listed:
                has_listed = True
                with suppress(RouterError):  # it is down, or an earlier release
                    await router.send(endpoints.put_failing_tasks(daemon, failing))
                    has_listed = bool(failing)
