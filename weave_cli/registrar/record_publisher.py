"""Puts containers' records into the router, and removes them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Set
from contextlib import suppress
from typing import Final

from weave_cli.attach.records import NameScope, list_connected, list_name_scopes, make_details, make_record
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import Event
from weave_cli.engine.restarts.saved_state import read_saved_container
from weave_cli.host.devices.veth import is_link_present
from weave_cli.registrar.last_known import add_inspection, add_record
from weave_cli.registrar.stop_signals import StopSignals
from weave_cli.registrar.traefik_settings import read_used_labels
from weave_cli.router_api import separate_names
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.container_calls import OutdatedRouterError
from weave_cli.router_api.container_records import ContainerRecord, Health
from weave_cli.router_api.error_reasons import RequestRefusedError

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
        refresh: Callable[[str], None],
    ) -> None:
        """Create a publisher. `refresh(container_id)` causes another inspection and update."""
        self._refresh = refresh
        self._stop_signals = StopSignals()
        self._docker = docker
        self._router = router
        self._scopes: dict[str, NameScope] = {}
        self._published: set[str] = set()
        self._inspected: dict[str, RunningContainer] = {}
        self._separate_names: dict[str, set[separate_names.Name]] = {}
        self._next_poll_at: dict[str, float] = {}
        #: For the readers of discovery's socket, with their PID: Traefik loads its settings at its start.
        self._used_labels: dict[str, tuple[int, tuple[str, ...] | None]] = {}

    def on_event(self, event: Event) -> None:
        self._stop_signals.on_event(event, read_steady())
        if event.action in ("die", "destroy"):
            self.forget_inspection(event.container_id)
            self._next_poll_at.pop(event.container_id, None)
            self._used_labels.pop(event.container_id, None)

    def remember(self, container: RunningContainer) -> None:
        """Keep an inspection for `report_signal`. `weave attach` may give the container a record later."""
        self._inspected[container.id] = container

    def is_inspected(self, container_id: str) -> bool:
        return container_id in self._inspected

    def forget_inspection(self, container_id: str) -> None:
        self._inspected.pop(container_id, None)

    async def report_signal(self, container_id: str) -> None:
        """Mark a container as stopping if it has received its stop signal, without calling Docker."""
        container = self._inspected.get(container_id)
        if container and self._stop_signals.time_left(container, read_steady()):
            await self.update(container)

    def is_published(self, container_id: str) -> bool:
        return container_id in self._published

    def expect(self, container_id: str) -> None:
        """Note that an attach may have put the container's record."""
        self._published.add(container_id)

    async def read_published(self) -> Set[str]:
        """Return the containers that have had a record, whichever process put it."""
        self._published.update([record.id for record in await self._router.list_containers(with_former=True)])
        return frozenset(self._published)

    async def update(self, container: RunningContainer, *, renews: bool = False) -> None:
        """Put or remove a container's record. renews: also restore the names that were removed by hand."""
        self.remember(container)
        await self._publish(container, renews=renews)

    async def update_listed(self, listed: RunningContainer, *, renews: bool) -> None:
        """Put the record of a busy or damaged container, from its row in Docker's list and what is known."""
        if known := self._inspected.get(listed.id) or await self._docker.call(
            read_saved_container, listed.id
        ):
            await self.update(add_inspection(listed, known), renews=renews)
            return
        former = await self._find_record(listed.id, with_former=True)
        container = add_record(listed, former) if former else listed
        # Another process may know the container better, so its record stays unless an interface is gone.
        current = await self._find_record(listed.id, with_former=False)
        if current is None or not all(is_link_present(each.interface) for each in current.endpoints):
            await self._publish(container, renews=renews)

    async def _find_record(self, container_id: str, *, with_former: bool) -> ContainerRecord | None:
        records = await self._router.list_containers(with_former=with_former)
        return next((record for record in records if record.id == container_id), None)

    async def _publish(self, container: RunningContainer, *, renews: bool) -> None:
        """Repeat this if an attach or a detach has changed the interface, because its record may be newer."""
        if any(endpoint.network_id not in self._scopes for endpoint in list_connected(container)):
            self._scopes = await self._docker.call(list_name_scopes)
        labels = await self._read_used_labels(container)
        record = make_record(container, self._scopes)
        while True:
            if record is not None:
                await self._put(container, record, labels, renews=renews)
            elif container.id in self._published:
                await self.remove(container.id)
                # If it has just been restarted, the removed record may be a new one from another process.
                self._refresh(container.id)
                return
            if record is None or (current := make_record(container, self._scopes)) == record:
                return
            record = current

    async def _put(
        self,
        container: RunningContainer,
        record: ContainerRecord,
        labels: tuple[str, ...] | None,
        *,
        renews: bool,
    ) -> None:
        if left_s := self._stop_signals.time_left(container, read_steady()):
            record = record._replace(health=Health.STOPPING)
            self._refresh_later(container.id, left_s)  # it may survive the signal
        if container.is_health_presumed:
            self._poll_health(container.id)
        self._published.add(container.id)
        try:
            await self._router.put_container(record, make_details(container, labels), renews=renews)
        except OutdatedRouterError:
            domain = (await self._router.contact()).domain
            await self._put_separately(container.id, separate_names.list_names(record, domain))
            if any(entry.local_subnet for entry in record.domain_names or ()):
                raise
        else:
            self._separate_names.pop(container.id, None)

    async def _put_separately(self, container_id: str, names: set[separate_names.Name]) -> None:
        old = self._separate_names.pop(container_id, set())
        if names:
            self._separate_names[container_id] = names
        for call in separate_names.list_changes(container_id, old, names):
            with suppress(RequestRefusedError):  # Docker accepts any text as an alias
                await self._router.send(call)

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

    def _refresh_later(self, container_id: str, delay_s: float) -> None:
        def refresh() -> None:
            if container_id in self._published:
                self._refresh(container_id)

        asyncio.get_running_loop().call_later(delay_s, refresh)

    def forget(self, container_id: str) -> None:
        self._published.discard(container_id)
        self.forget_inspection(container_id)

    async def remove(self, container_id: str) -> None:
        self.forget(container_id)
        await self._put_separately(container_id, set())
        await self._router.remove_container(container_id)
