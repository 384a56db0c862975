"""Starts the containers that weave has kept from starting, and keeps trying while they are wanted.

Before Docker 29, they get their last addresses only if one at a time requests an address (see
ipam/last_address.py). From then on, only the containers of one Compose project wait for each other.
Containers that a user stopped stay stopped, and so do those without a restart policy unless their start has
just failed (see failure_times.py). Containers that failed because they need one of these follow it.

The check runs whenever the plugin reaches Docker again, and several times after that, because Docker keeps
failing to start containers for a while. It also follows the router's return and each start that the plugin
refuses, and runs when a container is due for another attempt (see waiting_list.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Sequence
from contextlib import AbstractContextManager, AsyncExitStack
from itertools import accumulate, compress
from typing import Any, Final

from weave_cli.base.busy_containers import collect_busy, note_busy
from weave_cli.base.errors import DockerError, StoreError
from weave_cli.base.settings import is_older
from weave_cli.daemon.tasks import wait_for_event
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.connection.client import Docker, read_info
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.events import Event
from weave_cli.engine.lookup import list_container_rows
from weave_cli.engine.restarts.failed_starts import (
    FailedContainer,
    list_failed,
    list_failed_dependents,
    restart_failed,
)
from weave_cli.engine.restarts.start_order import list_keys, list_stages, select_dependents, select_possible
from weave_cli.plugin.failed_starts.failure_times import select_wanted
from weave_cli.plugin.failed_starts.waiting_list import WaitingList
from weave_cli.plugin.journal import Journal
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.stop_signals import StopSignals

log = logging.getLogger(__name__)

#: Seconds before each check. Docker waits 15 s for a driver that does not respond, for some containers twice.
_PAUSES_S: Final = (0.0, 0.5, 1.0, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0)
#: Docker stores the error a moment after the plugin's response, and later if it applies a restart policy.
_AFTER_REFUSAL_S: Final = (1.0, 5.0)
#: How often the router is asked whether its allocator is still paused.
_POLL_S: Final = 1.0
#: The events after which a waiting container may no longer be wanted.
_CHANGES: Final = ("start", "destroy", "rename", "disconnect")
#: While containers wait, this interval covers the changes without an event of ours, such as `docker update`.
_INTERVAL_S: Final = 20.0
_JOURNAL_KEY: Final = "delayed containers"
#: Docker serializes much of a container's start, so more would not be faster.
_MAX_PARALLEL: Final = 8
#: From this version on, Docker's request for an address names the container.
_NAMES_REQUESTS_SINCE: Final = "29.0"


class ContainerRestarter:
    """The one place that repeats failed starts, and reports the containers that are still down."""

    def __init__(
        self,
        docker: AsyncDockerClient,
        monitor: RouterMonitor,
        journal: Journal,
        *,
        drivers: Collection[str],
        is_allocator_paused: Callable[[], Awaitable[bool]],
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
        self._journal = journal
        self._drivers = frozenset(drivers)
        self._is_allocator_paused = is_allocator_paused
        self._announce = announce
        self._wait_until_connected = wait_until_connected
        self._on_started = on_started
        self._report_waiting = report_waiting
        self._waiting = WaitingList()
        self._signals = StopSignals()
        self._fingerprints = fingerprints
        self._pauses_s = pauses_s
        self._slots = asyncio.Semaphore(_MAX_PARALLEL)
        self._checks_at: set[float] = set()
        self._planned = asyncio.Event()
        #: The IDs of the containers that have waited since the checks began. Their sidecars have failed
        #: because of weave too, which the next process could not tell once these containers run.
        self._delayed = frozenset((journal.find_fact(_JOURNAL_KEY) or "").split())

    def wake(self) -> None:
        """Call this when Docker may have missed the plugin, which then does not see the failures."""
        self._waiting.reset_delays()
        self._checks_at.clear()
        self._plan_checks(*accumulate(self._pauses_s))

    def retry(self) -> None:
        """Call this when a reason for the plugin's refusals has ended, such as the router's absence.

        Each refusal plans its own checks. The second one here is for an error that Docker stores very late.
        """
        self._waiting.reset_delays()
        self._plan_checks(0.0, _INTERVAL_S)

    def on_refusal(self) -> None:
        """Call this when the plugin has failed a call that belongs to a container's start."""
        self._plan_checks(*_AFTER_REFUSAL_S)

    def on_event(self, event: Event) -> None:
        if event.action in _CHANGES and event.container_id in self._waiting:
            self._plan_checks(0.0)
        elif self._signals.is_exit_after_signal(event):
            # A user has stopped it, so its sidecars' next failure is not weave's.
            self._set_delayed(self._delayed - {event.container_id})
        self._signals.on_event(event, _now())

    def _plan_checks(self, *delays_s: float) -> None:
        self._checks_at.update(_now() + delay_s for delay_s in delays_s)
        self._planned.set()

    async def run(self) -> None:
        while True:
            await self._wait_for_check()
            try:
                await self._restart_failed()
            except DockerError as error:
                log.info("could not list containers that failed to start: %s", error)
                self._waiting.postpone_all(_now())
            except Exception:
                self.wake()  # this task is restarted, and no other event may follow
                raise

    async def _wait_for_check(self) -> None:
        while True:
            self._planned.clear()
            if self._monitor.contact is None:  # starts would fail again; the router's return wakes us
                await self._planned.wait()
                continue
            now = _now()
            has_planned_check = any(check_at <= now for check_at in self._checks_at)
            self._checks_at = {check_at for check_at in self._checks_at if check_at > now}
            if has_planned_check or await self._list_due():
                return
            times = [*self._checks_at, *(max(at, now + _POLL_S) for at in self._waiting.list_due_times())]
            await wait_for_event(self._planned, min(times) - now if times else None)

    async def _list_due(self) -> list[FailedContainer]:
        """While the allocator is paused, each attempt would only lock its container for some seconds."""
        due = self._waiting.list_due(_now())
        if any(entry.awaits_mesh for entry in due) and await self._is_allocator_paused():
            return [entry for entry in due if not entry.awaits_mesh]
        return due

    async def _restart_failed(self) -> None:
        retried, delayed = self._waiting.list_fingerprints(), self._delayed
        wanted, busy = await self._docker.read_many(
            lambda client: _list_wanted(client, self._drivers, self._fingerprints, retried, delayed),
            lambda: self._plan_checks(0.0),
        )
        self._waiting.update(wanted, busy)
        self._report_waiting(self._waiting.list_names())
        is_over = not (wanted or busy or self._checks_at)
        self._set_delayed(frozenset() if is_over else self._delayed | {entry.id for entry in wanted})
        for stage in list_stages(wanted):
            all_due = await self._list_due()
            if due := [entry for entry in stage if entry in all_due]:
                with self._announce([entry.id for entry in due]):
                    await self._start_all(due)
                self._plan_checks(_POLL_S)
        if wanted and not self._checks_at:
            self._plan_checks(_INTERVAL_S)

    def _set_delayed(self, delayed: frozenset[str]) -> None:
        if delayed != self._delayed:
            self._delayed = delayed
            try:
                self._journal.save_fact(_JOURNAL_KEY, " ".join(sorted(delayed)))
            except StoreError as error:
                log.error("%s", error)

    async def _start_all(self, due: Sequence[FailedContainer]) -> None:
        version = (await self._docker.call(read_info)).get("ServerVersion", "0.0")
        has_one_queue = is_older(version, _NAMES_REQUESTS_SINCE)
        queues: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        starts: list[asyncio.Task[None]] = []
        for position, entry in enumerate(due):
            is_needed = (entry.dependencies.includes(earlier.dependencies) for earlier in due[:position])
            queue = queues["" if has_one_queue else entry.dependencies.project or entry.id]
            name = "" if has_one_queue else entry.name
            start = self._start(entry, name, queue, [*compress(starts, is_needed)], len(due) - position - 1)
            starts.append(asyncio.create_task(start))
        await asyncio.gather(*starts)

    async def _start(
        self,
        failed: FailedContainer,
        name_in_requests: str,
        queue: asyncio.Lock,
        needed: Collection[asyncio.Task[None]],
        waiting: int,
    ) -> None:
        """Start the container in its turn, after the `needed` starts have ended."""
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
                self._waiting.remove(failed.id)
                self._report_waiting(self._waiting.list_names())
                await self._on_started(failed.id)
        except DockerError as error:
            log.warning("could not start container %s: %s", failed.name, error)
        self._waiting.postpone(failed.id, _now())


def _log_started(failed: FailedContainer) -> None:
    log.warning(
        "started container %s, which had failed because weave was not ready at its start (%s)",
        failed.name,
        failed.reason,
    )


def _now() -> float:
    return asyncio.get_running_loop().time()


def _list_wanted(
    client: Docker,
    drivers: frozenset[str],
    fingerprints: Collection[str],
    retried: Collection[str],
    delayed: Collection[str],
) -> tuple[list[FailedContainer], set[str]]:
    """Return the containers to start, and the IDs of those that are too busy to tell.

    retried: the fingerprints of those that were wanted at the last check.
    """
    with collect_busy() as busy:
        network_ids = [network.id for network in list_networks_using(client, drivers)]
        failed = list(list_failed(client, network_ids, retried))
        candidates = list(list_failed_dependents(client)) if failed or delayed else []
    for container_id, name in busy.items():
        note_busy(container_id, name)
    running = list_container_rows(client) if any(entry.needs for entry in (*failed, *candidates)) else []
    started = _list_row_keys(row for row in running if row["Id"] in delayed)
    containers = [*failed, *select_dependents(candidates, started | list_keys(failed))]
    wanted = select_wanted(client, containers, fingerprints)
    selected = [entry for entry in containers if entry in wanted or entry.fingerprint in retried]
    return select_possible(selected, _list_row_keys(running)), set(busy)


def _list_row_keys(rows: Iterable[ContainerRow]) -> set[str]:
    return {key for row in rows for key in (row["Id"], read_row_name(row))}
