"""Keeps the plugin running while Docker shuts down, until the other containers are disconnected.

When Docker stops, it stops all containers at the same time, ours included, and then calls Leave,
DeleteEndpoint and ReleaseAddress for each. Without the plugin each call would take 15 s and more, and
endpoints and addresses would be left behind. Docker's API is already closed by then; after a `docker stop` of
the plugin alone it still answers.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.errors import DockerError, StoreError
from weave_cli.base.names import HOST_PROCESSES
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.engine_http import call
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

#: Docker kills us after PLUGIN_STOP_GRACE_S, and we need time to exit.
_LIMIT_S: Final = 75.0
#: For the next endpoint. Containers that ignore the signal are killed after ten seconds.
_PATIENCE_S: Final = 15.0
_POLL_S: Final = 0.1
#: Docker releases the last address right after deleting the last endpoint.
_LAST_RELEASE_S: Final = 0.5
_ANSWER_S: Final = 1.0
_DOCKER: Final = "dockerd"
#: A Docker that is shutting down closed its event stream at most this long before it stops us.
_SHUTDOWN_GAP_S: Final = 0.5
#: Allowance for the time until we noticed, and until we asked.
_SLACK_S: Final = 1.0


async def is_docker_ending(docker: AsyncDockerClient, settings: Settings) -> bool:
    """A killed Docker that is just restarting also stops containers, but makes no more calls for them.

    systemd restarts it after a tenth of a second.
    """
    away_s = docker.away_s()
    return (
        away_s < _SHUTDOWN_GAP_S
        and not await has_docker_started(within_s=away_s + _SLACK_S)
        and not await is_docker_reachable(settings)
    )


async def is_docker_reachable(settings: Settings, timeout_s: float = _ANSWER_S) -> bool:
    """Does Docker's API answer? It does not during a shutdown."""
    try:
        await in_thread(lambda: call(settings, "GET", "/version", timeout_s=timeout_s), "docker")
    except DockerError:
        return False
    return True


async def has_docker_started(within_s: float, *, processes: str = HOST_PROCESSES) -> bool:
    """Did a dockerd start within that time? False if the host's processes are not visible."""
    return await in_thread(lambda: any(age_s <= within_s for age_s in _read_ages(processes)), "docker")


def _read_ages(processes: str) -> Iterator[float]:
    """Seconds since the start of each dockerd."""
    now_s = time.clock_gettime(time.CLOCK_BOOTTIME)
    ticks_per_s = os.sysconf("SC_CLK_TCK")
    for path in Path(processes).glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            # proc(5): field 2 is the name in parentheses, field 22 the start time.
            name, _, rest = (path / "stat").read_text().partition("(")[2].rpartition(")")
            if name == _DOCKER:
                yield now_s - int(rest.split()[19]) / ticks_per_s


async def drain_endpoints(
    journal: Journal, is_ending: Callable[[], Awaitable[bool]], *, limit_s: float = _LIMIT_S
) -> None:
    """If Docker is shutting down, wait until all endpoints are deleted, or no more are."""
    loop = asyncio.get_running_loop()
    ends_at = loop.time() + limit_s
    try:
        left = journal.list_endpoints(is_gone=False)
        if not left or not await is_ending():
            return
        log.info("Docker is shutting down: waiting for %d endpoints to be deleted", len(left))
        deleted_at = loop.time()
        while left and loop.time() < min(ends_at, deleted_at + _PATIENCE_S):
            await asyncio.sleep(_POLL_S)
            before, left = left, journal.list_endpoints(is_gone=False)
            if len(left) < len(before):
                deleted_at = loop.time()
        await asyncio.sleep(_LAST_RELEASE_S)
        if left:
            log.warning("%d endpoints were not deleted in time", len(left))
    except StoreError as error:
        log.error("%s", error)
