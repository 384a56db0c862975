"""Inspects containers in the registrar's queue, and then updates their records."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.attach.records import has_record_without_network
from weave_cli.daemon.tasks import Tasks
from weave_cli.engine.async_client import AsyncDockerClient, Inspection
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import Event
from weave_cli.registrar.record_publisher import RecordPublisher
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.work_queue import WorkQueue
from weave_cli.router_api.aio import AsyncRouterClient

#: Events do not show a container's network mode and mounts, so each one that runs for this long is inspected.
_SIDECAR_DELAY_S: Final = 0.5


class RecordTracker:
    """Follows stop signals, sidecars and restarts for a RecordPublisher. Logs the router's errors."""

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor, queue: WorkQueue
    ) -> None:
        self._monitor = monitor
        self._queue = queue
        self.publisher = RecordPublisher(docker, router, self._refresh_later)
        self.signal_reports = Tasks("cannot report a stop signal")
        #: Running containers that may be sidecars, or read discovery's socket.
        self._unclassified: set[str] = set()

    def on_event(self, event: Event) -> None:
        self.publisher.on_event(event)
        if event.action == "kill" and self._monitor.domain is not None:
            # Not in the queue, which may be waiting for a Docker that is shutting down.
            self.signal_reports.start(self._report_signal(event.container_id))
        elif event.action == "start":
            self._unclassified.add(event.container_id)
            self._queue.put_later(_SIDECAR_DELAY_S, partial(self._classify, event.container_id))
        elif event.action == "die":
            self._unclassified.discard(event.container_id)

    async def _report_signal(self, container_id: str) -> None:
        with self._monitor.logging_failure(f"update the record of {container_id[:12]}"):
            await self.publisher.report_signal(container_id)

    async def _classify(self, container_id: str) -> None:
        if container_id in self._unclassified:
            self._unclassified.remove(container_id)
            if self._monitor.domain is not None and not self.publisher.is_published(container_id):
                self._queue.put_inspected(container_id, self._put_without_network)

    async def _put_without_network(self, inspection: Inspection) -> None:
        with suppress(QueryError):  # it is damaged
            if (container := inspection.result()) is not None:
                self.publisher.remember(container)
                if has_record_without_network(container):
                    await self.put(container)

    def refresh(self, container_id: str) -> None:
        """Inspect a container, and then update or remove its record."""

        async def update(inspection: Inspection) -> None:
            # Raises if Docker cannot inspect the container, which may still run and then needs its record.
            if (container := inspection.result()) is not None:
                await self.put(container)
            elif self.publisher.is_published(container_id):
                await self.remove(container_id)

        self._queue.put_inspected(container_id, update)

    async def remove(self, container_id: str) -> None:
        with self._monitor.logging_failure(f"remove the record of {container_id[:12]}"):
            await self.publisher.remove(container_id)
            # If it has just been restarted, the removed record may be a new one from another process.
            self.refresh(container_id)

    def _refresh_later(self, container_id: str, delay_s: float) -> None:
        async def refresh() -> None:
            if self.publisher.is_published(container_id):
                self.refresh(container_id)

        self._queue.put_later(delay_s, refresh)

    async def put(self, container: RunningContainer) -> None:
        with self._monitor.logging_failure(f"update the record of {container.id[:12]}"):
            was_published = self.publisher.is_published(container.id)
            if await self.publisher.update(container) is None and was_published:
                self.refresh(container.id)  # it may have restarted, as in `remove`
