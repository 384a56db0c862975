"""Keeps the router's container records in sync with this host's containers. The router derives the names.

The router has no access to Docker. Plugin and proxy each run a Registrar, because either may run without
the other. Both build a container's whole record in the same way, so it does not matter which puts it last.

One queue serializes Docker's events and `resync`, which compares all records after each subscription and each
time the router returns. Work is delayed briefly so that it does not compete with `docker run` for CPU: a
container is inspected shortly after its start, and skipped if it has exited by then. The queue does not
wait for a busy container, whose work follows when it responds.

Attaching puts the first record itself: it must work with neither daemon, and the container's program must be
able to resolve its name when it starts.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.attach.records import find_attached_link, has_record_without_network
from weave_cli.base.constants import ALL_DRIVERS
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.daemon.tasks import Tasks, wait_for_event
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.async_client import AsyncDockerClient, Inspection
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import HEALTH_ACTIONS, Event, NetworkEvent
from weave_cli.engine.inspections import BUSY_AFTER_S
from weave_cli.engine.listed import read_listed
from weave_cli.engine.lookup import list_container_rows
from weave_cli.registrar.record_publisher import RecordPublisher
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.work_queue import WorkQueue
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

#: Many containers exit immediately; this delay avoids registering them.
_UPDATE_DELAY_S: Final = 0.05
#: Events do not show a container's network mode and mounts, so each one that runs for this long is inspected.
_SIDECAR_DELAY_S: Final = 0.5
#: How long a restarted container waits for its old names to be removed.
_FLUSH_TIMEOUT_S: Final = 2.0
_RETRY_S: Final = 5.0


class Registrar:
    """Follows the containers that have a record, and finds those that are attached or need one for discovery.

    Run `run` as a task, pass Docker's events to `on_event`, and call `resync` on each subscription.
    """

    def __init__(self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor) -> None:
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._queue = WorkQueue(docker)
        self._records = RecordPublisher(docker, router, self._update)
        self._signal_reports = Tasks("cannot report a stop signal")
        self._has_retry = self._has_resync = False
        #: Running containers that Docker could not inspect, and for which another attempt is pending.
        self._uninspected: set[str] = set()
        #: Containers to inspect once they run.
        self._starting: set[str] = set()
        #: Containers that have not been inspected since their start.
        self._unclassified: set[str] = set()
        #: Containers whose exit has caused the removal of their names, until they start again.
        self._died: set[str] = set()
        #: Stopped containers whose names the router may still have. After a restart it serves them a while.
        self._unreported: set[str] = set()
        monitor.add_listener(self.resync)

    def on_event(self, event: Event) -> None:
        self._records.on_event(event)
        if event.action not in HEALTH_ACTIONS:
            self._queue.invalidate(event.container_id)
        if event.action == "kill" and self._records.is_inspected(event.container_id):
            # Not in the queue, which may be waiting for a Docker that is shutting down.
            self._signal_reports.start(self._report_signal(event.container_id))
        else:
            self._queue.put_nowait(partial(self._handle, event))

    def resync(self) -> None:
        """Reconcile everything: events or the router's data may have been lost."""
        if not self._has_resync:
            self._has_resync = True
            self._queue.put_nowait(self._compare_all)

    async def flush(self, container_id: str) -> None:
        """Await this before an attach: a pending removal of a container's old names would remove the new."""
        if container_id in self._died or self._records.is_published(container_id):
            flushed = asyncio.Event()

            async def mark_flushed() -> None:
                flushed.set()

            self._queue.put_nowait(mark_flushed)
            await wait_for_event(flushed, _FLUSH_TIMEOUT_S)

    def track(self, container_id: str) -> None:
        """Follow a container after an attach, which has put its first record."""
        self._records.expect(container_id)
        self._update_later(container_id, _UPDATE_DELAY_S)

    async def run(self) -> None:
        while True:
            work = await self._queue.get()
            # A pending report could restore a record that this work removes.
            await self._signal_reports.wait()
            try:
                await work()
            except DockerError as error:
                log.warning("%s", error)
                self._compare_later()  # the comparison finds whatever was missed
            except Exception:
                self._compare_later()
                raise

    # Events

    async def _handle(self, event: Event) -> None:
        key = event.container_id
        if isinstance(event, NetworkEvent):
            if event.driver in ALL_DRIVERS:
                self._follow_network(event)
        elif event.action == "start":
            await self._withdraw_unreported(key)  # now, because it may be named again soon
            self._unreported.discard(key)
            # It may have been restarted and attached before its `die` event arrived.
            if key in self._died or key in self._starting:
                self._update_later(key, _UPDATE_DELAY_S)
            self._died.discard(key)
            self._unclassified.add(key)
            self._queue.put_later(_SIDECAR_DELAY_S, partial(self._classify, key))
        elif event.action in ("die", "destroy"):
            self._starting.discard(key)
            self._unclassified.discard(key)
            if self._records.is_published(key):
                self._died.add(key)
                await self._withdraw(key)
            if event.action == "destroy":
                self._died.discard(key)
        elif event.action == "rename" or event.action in HEALTH_ACTIONS:
            self._update(key)  # `weave attach` may have put a record without our knowledge

    def _follow_network(self, event: NetworkEvent) -> None:
        key = event.container_id
        if not self._records.is_published(key):
            self._records.forget_inspection(key)
        elif event.action == "disconnect":
            self._update(key)
            self._queue.put_later(BUSY_AFTER_S, partial(self._update_if_busy, key))
        elif key not in self._starting:
            self._update(key)

    async def _report_signal(self, container_id: str) -> None:
        if self._monitor.domain is not None:
            with self._monitor.logging_failure(f"update the record of {container_id[:12]}"):
                await self._records.report_signal(container_id)

    async def _classify(self, container_id: str) -> None:
        async def put_if_needed(inspection: Inspection) -> None:
            with suppress(QueryError):  # it is damaged
                if (container := inspection.result()) is not None:
                    self._records.remember(container)
                    if has_record_without_network(container) or find_attached_link(container):
                        await self._put(container)

        if container_id in self._unclassified:
            self._unclassified.remove(container_id)
            if self._monitor.domain is not None and not self._queue.is_inspecting(container_id):
                self._queue.put_inspected(container_id, put_if_needed)

    # One container

    def _update(self, container_id: str) -> None:
        """Inspect a container, and then put or remove its record."""

        async def update(inspection: Inspection) -> None:
            # Raises if Docker cannot inspect the container, which may still run and then needs its record.
            if (container := inspection.result()) is not None:
                await self._put(container)
            elif self._records.is_published(container_id):
                await self._withdraw_checked(container_id)

        if self._monitor.domain is not None:
            self._queue.put_inspected(container_id, update)

    def _update_later(self, container_id: str, delay_s: float) -> None:
        """Update a container's record after a delay, unless that was done or it has exited by then."""

        async def update() -> None:
            if container_id in self._starting:
                self._update(container_id)

        self._starting.add(container_id)
        self._queue.put_later(delay_s, update)

    async def _update_if_busy(self, container_id: str) -> None:
        """Remove the names of a released address even so, because another container may get it."""

        def is_busy() -> bool:
            return self._records.is_published(container_id) and self._queue.is_inspecting(container_id)

        async def update(response: asyncio.Task[list[ContainerRow]]) -> None:
            if self._monitor.domain is not None and is_busy():
                if rows := response.result():
                    await self._put_listed(read_listed(rows[0]), renews=False)
                else:
                    await self._withdraw(container_id)

        if is_busy():
            self._queue.put_read(partial(list_container_rows, filters={"id": container_id}), update)

    async def _put(self, container: RunningContainer, *, renews: bool = False) -> None:
        self._starting.discard(container.id)
        self._unclassified.discard(container.id)
        with self._monitor.logging_failure(f"update the record of {container.id[:12]}"):
            await self._records.update(container, renews=renews)

    async def _put_listed(self, listed: RunningContainer, *, renews: bool) -> None:
        with self._monitor.logging_failure(f"update the record of {listed.id[:12]}"):
            await self._records.update_listed(listed, renews=renews)

    async def _withdraw(self, container_id: str) -> None:
        """Remove a stopped container's record, and all its names, including those from `weave dns-add`."""
        self._records.forget(container_id)
        self._unreported.add(container_id)
        await self._withdraw_unreported(container_id)

    async def _withdraw_checked(self, container_id: str) -> None:
        """Without an event, it may have been restarted, and the removed record may be the new one."""
        await self._withdraw(container_id)
        self._update(container_id)

    async def _withdraw_unreported(self, container_id: str) -> None:
        if container_id in self._unreported and self._monitor.contact is not None:
            self._unreported.remove(container_id)
            with self._monitor.logging_failure(f"withdraw the names of {container_id[:12]}"):
                try:
                    if self._monitor.domain is not None:
                        await self._router.remove_names(container_id)
                        await self._records.remove(container_id)
                except RouterUnreachableError:
                    self._unreported.add(container_id)
                    raise

    # All containers

    def _compare_later(self) -> None:
        if not self._has_retry:
            self._has_retry = True
            self._queue.put_later(_RETRY_S, self._compare_all)

    async def _compare_all(self) -> None:
        """The router is queried first; otherwise a container that starts in between would look dead."""
        self._has_retry = self._has_resync = False
        if self._monitor.domain is None:
            return
        for container_id in sorted(self._unreported):
            await self._withdraw_unreported(container_id)
        try:
            recorded = await self._records.read_published()
            owners = await self._router.list_owned()
        except RouterError as error:
            log.warning("cannot compare the records: %s", error)
            self._monitor.report_failure()
            return
        running = {row["Id"]: read_listed(row) for row in await self._docker.call(list_container_rows)}
        known = {*recorded, *owners}
        await self._put_all({key: row for key, row in running.items() if key in known or self._is_ours(row)})
        for container_id in sorted(recorded - running.keys()):
            await self._withdraw_checked(container_id)

    def _is_ours(self, listed: RunningContainer) -> bool:
        """Whether a container may need a record even if the router does not know it."""
        return listed.is_proxied or has_record_without_network(listed)

    async def _put_all(self, listed: Mapping[str, RunningContainer]) -> None:
        # These first: a restarted router takes its list as complete once all interfaces have records.
        ids = sorted(listed, key=lambda key: (not has_record_without_network(listed[key]), key))
        inspections = await self._docker.inspect_many(ids)
        for key in ids:
            if key not in inspections or isinstance(inspections[key].exception(), QueryError):
                await self._put_listed(listed[key], renews=True)
                self._catch_up(key)
            elif container := inspections[key].result():  # if it has just stopped, an event follows
                await self._put(container, renews=True)

    def _catch_up(self, container_id: str) -> None:
        """Update a container that a comparison could not inspect, and retry while it runs.

        A lasting error must not keep repeating the full comparison.
        """

        async def update(inspection: Inspection) -> None:
            self._uninspected.remove(container_id)
            try:
                if (container := inspection.result()) and self._monitor.domain is not None:
                    await self._put(container, renews=True)
            except QueryError:
                if await self._docker.call(list_container_rows, filters={"id": container_id}):
                    self._uninspected.add(container_id)
                    asyncio.get_running_loop().call_later(
                        _RETRY_S, self._queue.put_inspected, container_id, update
                    )

        if container_id not in self._uninspected:
            self._uninspected.add(container_id)
            self._queue.put_inspected(container_id, update)
