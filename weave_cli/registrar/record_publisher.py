"""Puts containers' records into the router, and removes them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

from weave_cli.attach.records import NameScope, list_connected, list_name_scopes, make_details, make_record
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import Event
from weave_cli.registrar.last_known import add_inspection, add_record
from weave_cli.registrar.stop_signals import StopSignals
from weave_cli.registrar.traefik_settings import read_used_labels
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.container_records import ContainerRecord, Health

log = logging.getLogger(__name__)

_HEALTH_POLL_S: Final = 2.0
#: Other containers' records wait meanwhile.
_SETTINGS_TIMEOUT_S: Final = 10.0


class RecordPublisher:
    """Keeps the router's records of this host's containers up to date.

    Part of the Registrar. Methods raise DockerError and RouterError.

    Records are not cached, because other processes put them as well. The last inspection serves only for a
    busy container and for a stop signal: a Docker that is shutting down sends events, but accepts no
    requests.
    """

    def __init__(
        self,
        docker: AsyncDockerClient,
        router: AsyncRouterClient,
        refresh_later: Callable[[str, float], None],
    ) -> None:
        """Create a publisher. `refresh_later(container_id, delay_s)` schedules another inspection."""
        self._refresh_later = refresh_later
        self._stop_signals = StopSignals()
        self._docker = docker
        self._router = router
        self._scopes: dict[str, NameScope] = {}
        self._published: set[str] = set()
        self._inspected: dict[str, RunningContainer] = {}
        self._next_poll_at: dict[str, float] = {}
        #: For the readers of discovery's socket, with their PID: Traefik loads its settings at its start.
        self._used_labels: dict[str, tuple[int, tuple[str, ...] | None]] = {}

    def on_event(self, event: Event) -> None:
        self._stop_signals.on_event(event, read_steady())
        if event.action in ("die", "destroy"):
            self._inspected.pop(event.container_id, None)
            self._next_poll_at.pop(event.container_id, None)
            self._used_labels.pop(event.container_id, None)

    def remember(self, container: RunningContainer) -> None:
        """Keep an inspection for `report_signal`. `weave attach` may give the container a record later."""
        self._inspected[container.id] = container

    async def report_signal(self, container_id: str) -> None:
        """Mark a container as stopping if it has received its stop signal, without calling Docker."""
        container = self._inspected.get(container_id)
        if container and self._stop_signals.time_left(container, read_steady()):
            await self.update(container)

    def is_published(self, container_id: str) -> bool:
        return container_id in self._published

    async def read_published(self) -> Collection[str]:
        """Return the containers of which the router has a record, whichever process put it."""
        self._published = {record.id for record in await self._router.list_containers()}
        return tuple(self._published)

    async def complete(self, listed: RunningContainer) -> RunningContainer:
        """Add what is known about a container to its description from Docker's list."""
        if inspected := self._inspected.get(listed.id):
            return add_inspection(listed, inspected)
        records = await self._router.list_containers(with_former=True)
        return next((add_record(listed, record) for record in records if record.id == listed.id), listed)

    async def update(self, container: RunningContainer) -> ContainerRecord | None:
        """Put or remove a container's record, and return it."""
        self.remember(container)
        if any(endpoint.network_id not in self._scopes for endpoint in list_connected(container)):
            self._scopes = await self._docker.call(list_name_scopes)
        if (record := make_record(container, self._scopes)) is not None:
            if left_s := self._stop_signals.time_left(container, read_steady()):
                record = record._replace(health=Health.STOPPING)
                self._refresh_later(container.id, left_s)  # it may survive the signal
            if container.is_health_presumed:
                self._poll_health(container.id)
            details = make_details(container, await self._read_used_labels(container))
            self._published.add(container.id)
            await self._router.put_container(record, details)
        elif container.id in self._published:
            await self.remove(container.id)
        return record

    async def _read_used_labels(self, container: RunningContainer) -> tuple[str, ...] | None:
        pid, labels = self._used_labels.get(container.id, (0, None))
        if container.discovery_mounts and container.pid and pid != container.pid:
            try:
                async with asyncio.timeout(_SETTINGS_TIMEOUT_S):
                    labels = await self._docker.call(read_used_labels, container.id)
            except (DockerError, TimeoutError) as error:
                log.warning("constraints of container %s are unknown: %r", container.name, error)
            self._used_labels[container.id] = container.pid, labels
        return labels

    def _poll_health(self, container_id: str) -> None:
        """Schedule an inspection: Docker sends no event if a check fails while it already says unhealthy."""
        now = read_steady()
        # Other updates must not multiply the polls. The margin allows for a timer that fires early.
        if self._next_poll_at.get(container_id, now) < now + _HEALTH_POLL_S / 2:
            self._next_poll_at[container_id] = now + _HEALTH_POLL_S
            self._refresh_later(container_id, _HEALTH_POLL_S)

    async def remove(self, container_id: str) -> None:
        self._published.discard(container_id)
        self._inspected.pop(container_id, None)
        await self._router.remove_container(container_id)
