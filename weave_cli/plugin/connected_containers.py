"""Tells weaveDNS which containers exist, so that it reserves the names of stopped but not of removed ones."""

from __future__ import annotations

from typing import Final

from weave_cli.base.constants import ALL_DRIVERS
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.engine.lookup import list_container_rows, list_network_rows
from weave_cli.engine.network_references import read_by_name
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.registrar.work_queue import WorkQueue
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.container_calls import put_connected_containers

#: The list is read this long after a removal, so that a burst takes one request.
_DELAY_S: Final = 5.0


class ConnectedContainers:
    """Part of the plugin's registrar. Its queue keeps the list in order with the containers' records."""

    def __init__(
        self, docker: AsyncDockerClient, router: AsyncRouterClient, monitor: RouterMonitor, queue: WorkQueue
    ) -> None:
        self._docker = docker
        self._router = router
        self._monitor = monitor
        self._queue = queue
        #: The containers whose names the routers may keep.
        self._known: set[str] = set()
        self._is_due = False

    def on_event(self, event: Event) -> None:
        if not isinstance(event, NetworkEvent):
            if event.action == "destroy":
                self.note_departure(event.container_id)
        elif event.action == "connect" and event.driver in ALL_DRIVERS:
            self._known.add(event.container_id)

    def note_departure(self, container_id: str) -> None:
        """Publish the list soon, because a container was removed or is on none of weave's networks."""
        if container_id in self._known:
            self._known.remove(container_id)
            if not self._is_due:
                self._is_due = True
                self._queue.put_later(_DELAY_S, self.publish)

    async def publish(self) -> None:
        """Raises DockerError."""
        self._is_due = False
        if self._monitor.domain is not None:
            self._known = await self._docker.call(_list_connected)
            with self._monitor.logging_failure("publish the list of containers"):
                await self._router.send(put_connected_containers(self._known))


def _list_connected(docker: Docker) -> set[str]:
    """Return the IDs of the containers on weave's networks, running or not.

    A network that is gone may have been one of weave's, which the plugin creates again after a prune.
    """
    networks = list_network_rows(docker)
    names = {row["Id"]: row["Name"] for row in networks}
    foreign = {row["Name"] for row in networks if row["Driver"] not in ALL_DRIVERS}
    rows = list_container_rows(docker, all=True)
    return {row["Id"] for row in rows if read_by_name(row, names).keys() - foreign}
