"""Restarts containers that Docker could not start because the plugin or the router was not up yet.

Before Docker 29, they get their last addresses only if one at a time requests an address (see
ipam/last_address.py). From then on, Compose projects start side by side, each in its own order.
Containers that a user stopped stay stopped, and so do those without a restart policy unless their start has
just failed (see failure_times.py). Containers that failed because they need one of these follow it. The check
runs whenever Docker or the router returns, and several times after that, because Docker keeps failing to
start containers for a while.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import AbstractContextManager, AsyncExitStack
from itertools import compress
from typing import Any, Final

from weave_cli.attach.registrar.router_monitor import RouterMonitor
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import is_older
from weave_cli.daemon.tasks import wait_for_event
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.connection.client import Docker, read_info
from weave_cli.engine.restarts.failed_starts import (
    FailedContainer,
    list_failed,
    list_failed_dependents,
    restart_failed,
)
from weave_cli.engine.restarts.start_order import list_keys, list_stages, select_dependents
from weave_cli.plugin.failed_starts.failure_times import select_wanted

log = logging.getLogger(__name__)

#: Seconds before each check. Docker waits 15 s for a driver that does not respond, for some containers twice.
_PAUSES_S: Final = (0.0, 0.5, 1.0, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0)
#: Docker serializes much of a container's start, so more would not be faster.
_MAX_PARALLEL: Final = 8
#: From this version on, Docker's request for an address names the container.
_NAMES_REQUESTS_SINCE: Final = "29.0"


class ContainerRestarter:
    """Checks for failed containers after each `wake`."""

    def __init__(
        self,
        docker: AsyncDockerClient,
        monitor: RouterMonitor,
        *,
        drivers: Collection[str],
        announce: Callable[[Collection[str]], AbstractContextManager[None]],
        wait_until_connected: Callable[[str, str, int], Coroutine[Any, Any, None]],
        on_started: Callable[[str], Awaitable[None]],
        report_waiting: Callable[[Collection[str]], None],
        fingerprints: Collection[str] = (),
        pauses_s: Sequence[float] = _PAUSES_S,
    ) -> None:
        """Create a restarter, which is idle until it is woken.

        announce: takes the IDs of the containers that are started within its context.
        wait_until_connected: takes a container's ID, its name if Docker's requests have it, and the number of
        containers queued after it. It returns when that container is on its networks.
        report_waiting: takes the names of the containers that have yet to be started, whenever they change.
        """
        self._docker = docker
        self._monitor = monitor
        self._drivers = frozenset(drivers)
        self._announce = announce
        self._wait_until_connected = wait_until_connected
        self._on_started = on_started
        self._report_waiting = report_waiting
        self._waiting: set[str] = set()
        self._fingerprints = fingerprints
        self._pauses_s = pauses_s
        self._slots = asyncio.Semaphore(_MAX_PARALLEL)
        self._wake = asyncio.Event()
        #: What earlier checks have started while they skipped a busy container, which may need one of these.
        self._started_earlier: list[set[str]] = []

    def wake(self) -> None:
        self._wake.set()

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            for pause_s in self._pauses_s:
                if await wait_for_event(self._wake, pause_s):
                    break
                if self._monitor.contact is None:
                    break  # they would fail again; the router's return wakes us
                try:
                    await self._restart_failed()
                except DockerError as error:
                    log.info("could not list containers that failed to start: %s", error)
                except Exception:
                    self.wake()  # this task is restarted, and no other event may follow
                    raise
            else:
                self._set_waiting(set())  # no further attempt follows

    def _set_waiting(self, names: set[str]) -> None:
        self._waiting = names
        self._report_waiting(names)

    async def _restart_failed(self) -> None:
        started = set[str]().union(*self._started_earlier)
        self._started_earlier.clear()

        def resume() -> None:
            self._started_earlier.append(started)
            self.wake()

        failed, dependents = await self._docker.read_many(
            lambda client: _list_wanted(client, self._drivers, self._fingerprints, started), resume
        )
        self._set_waiting({entry.name for entry in (*failed, *dependents)})
        for stage in list_stages((*failed, *dependents)):
            due = [entry for entry in stage if entry not in dependents or not entry.needs.isdisjoint(started)]
            with self._announce([entry.id for entry in due]):
                started |= list_keys(compress(due, await self._start_all(due)))

    async def _start_all(self, due: Sequence[FailedContainer]) -> list[bool]:
        """Returns whether each container was started."""
        version = (await self._docker.call(read_info))["ServerVersion"]
        has_one_queue = is_older(version, _NAMES_REQUESTS_SINCE)
        queues: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        starts: list[asyncio.Task[bool]] = []
        for position, entry in enumerate(due):
            is_needed = (entry.dependencies.includes(earlier.dependencies) for earlier in due[:position])
            queue = queues["" if has_one_queue else entry.dependencies.project]
            name = "" if has_one_queue else entry.name
            start = self._start(entry, name, queue, [*compress(starts, is_needed)], len(due) - position - 1)
            starts.append(asyncio.create_task(start))
        return await asyncio.gather(*starts)

    async def _start(
        self,
        failed: FailedContainer,
        name_in_requests: str,
        queue: asyncio.Lock,
        needed: Collection[asyncio.Task[bool]],
        waiting: int,
    ) -> bool:
        """Start the container in its turn, after the `needed` starts have ended. Returns whether it runs."""
        is_started = False
        try:
            async with AsyncExitStack() as until_started:
                async with queue:
                    await asyncio.gather(*needed)
                    await until_started.enter_async_context(self._slots)
                    starting = asyncio.create_task(self._docker.call(restart_failed, failed))
                    connected = asyncio.create_task(
                        self._wait_until_connected(failed.id, name_in_requests, waiting)
                    )
                    try:
                        await asyncio.wait((starting, connected), return_when=asyncio.FIRST_COMPLETED)
                    finally:
                        connected.cancel()
                is_started = await starting
            if is_started:
                _log_started(failed)
                self._set_waiting(self._waiting - {failed.name})
                await self._on_started(failed.id)
        except DockerError as error:
            log.warning("could not start container %s: %s", failed.name, error)
        return is_started


def _log_started(failed: FailedContainer) -> None:
    log.warning(
        "started container %s, which had failed because weave was not ready at its start (%s)",
        failed.name,
        failed.reason,
    )


def _list_wanted(
    client: Docker, drivers: frozenset[str], fingerprints: Collection[str], started: set[str]
) -> tuple[list[FailedContainer], list[FailedContainer]]:
    """Return the containers to start: those that failed without weave, and those that need one of them."""
    failed = list(list_failed(client, [network.id for network in list_networks_using(client, drivers)]))
    needed = started | list_keys(failed)
    dependents = select_dependents(list_failed_dependents(client), needed) if needed else []
    wanted = select_wanted(client, [*failed, *dependents], fingerprints)
    return [entry for entry in failed if entry in wanted], [entry for entry in dependents if entry in wanted]
