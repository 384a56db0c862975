"""Keeps the router's list of this host's Compose services up to date."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.plugin.compose_services import list_services
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.work_queue import WorkQueue
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.compose_services import ComposeService, put_compose_services

#: The services are listed this long after an event, so that a burst takes one request.
_DELAY_S: Final = 1.0
#: After this time any event lists them: Docker sends none when a stopped container changes its networks.
_MAX_AGE_S: Final = 60.0

_Services = frozenset[ComposeService]


class ServicePublisher:
    """Part of the plugin's registrar.

    After a creation or a removal, the registrar's queue waits for the list, which decides whose `db` a
    client gets. It does not after a start or a stop: while many containers start, Docker needs seconds for
    the list, and weaveDNS cannot answer those containers until their records arrive.
    """

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor, queue: WorkQueue
    ) -> None:
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._queue = queue
        self._published: _Services | None = None
        """What the router has; None if that is unknown."""
        self._is_due = False
        self._is_refreshing = False
        self._is_stale = False
        """Whether an event has arrived since Docker was last asked."""
        self._expires_at = float("-inf")
        self._last_request = 0
        """Counts the requests to Docker, so that a late response does not replace a newer one."""
        self._without_service: set[str] = set()
        """The containers whose events have shown no labels of Compose. A network's events have no labels.

        An entry ends with its container, or with the subscription to Docker's events."""

    def on_subscribed(self) -> None:
        self._without_service.clear()

    def on_event(self, event: Event) -> None:
        may_have_changed = _now() > self._expires_at
        if isinstance(event, NetworkEvent):
            may_have_changed |= event.action != "prune" and event.container_id not in self._without_service
        elif event.action == "destroy":
            self._without_service.discard(event.container_id)
            if event.is_replica:
                # Another project's service succeeds this one only if the routers learn of the removal first.
                self._queue.put_later(0, self._publish)
        elif not event.is_replica:
            self._without_service.add(event.container_id)
        elif event.action == "create" and not self._is_due:
            self._is_due = True
            self._queue.put_later(_DELAY_S, self._publish)
        if may_have_changed:
            self._is_stale = True
            self._refresh_later()

    async def publish_again(self) -> None:
        """Send the list even if it is unchanged. Raises DockerError."""
        self._published = None
        await self._publish()

    async def _publish(self) -> None:
        self._is_due = False
        if self._begin_request():
            await self._send(await self._docker.call(list_services))

    def _refresh_later(self) -> None:
        if self._is_stale and not self._is_refreshing:
            self._is_refreshing = True
            self._queue.put_later(_DELAY_S, self._refresh)

    async def _refresh(self) -> None:
        self._is_refreshing = self._is_stale and self._begin_request()
        if self._is_refreshing:
            self._queue.put_read(list_services, partial(self._finish_refresh, self._last_request))

    async def _finish_refresh(self, request: int, response: asyncio.Task[_Services]) -> None:
        self._is_refreshing = False
        self._refresh_later()
        if request == self._last_request:
            await self._send(response.result())

    def _begin_request(self) -> bool:
        """Return whether the router takes a list."""
        self._is_stale = False
        self._expires_at = _now() + _MAX_AGE_S
        self._last_request += 1
        return self._monitor.domain is not None

    async def _send(self, services: _Services) -> None:
        if services != self._published:
            with self._monitor.logging_failure("publish the Compose services"):
                await self._router.send(put_compose_services(services))
                self._published = services


def _now() -> float:
    return asyncio.get_running_loop().time()
