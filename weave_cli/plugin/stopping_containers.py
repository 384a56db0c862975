"""Follows the containers that Docker is stopping, so that the plugin can outlast them.

`docker stop $(docker ps -q)` signals all containers at the same time, ours included. Only Docker's events
distinguish that from a `docker stop` of the plugin alone.
"""

from __future__ import annotations

from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import COMPONENT_LABEL
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.events import Event
from weave_cli.engine.inspections import SHORT_WAIT_S
from weave_cli.engine.listed import read_listed
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.registrar.stop_signals import StopSignals

#: Docker reports the next signal of one command within this time. The docker CLI stops 50 containers at a
#: time, so it also sends signals after a container has exited.
QUIET_S: Final = 1.0
#: A busy container's stop signal is unknown, so any signal within this time may have been that one.
_RECENT_S: Final = 75.0


class StoppingContainers:
    """Pass all of Docker's events to `on_event`."""

    def __init__(self, docker: AsyncDockerClient) -> None:
        self._docker = docker
        self._signals = StopSignals()
        #: Containers that got a signal, which may also be one to reload their configuration.
        self._signalled: set[str] = set()
        self._stopping: set[str] = set()
        self._exited_at = float("-inf")

    def on_event(self, event: Event) -> None:
        container_id = event.container_id
        self._signals.on_event(event, read_steady())
        if event.action == "kill":
            self._signalled.add(container_id)
        elif event.action in ("die", "destroy") and container_id in self._signalled | self._stopping:
            self._signalled.discard(container_id)
            self._stopping.discard(container_id)
            self._exited_at = read_steady()

    async def is_stop_in_progress(self) -> bool:
        """Whether a container that is not weave's is stopping, or one has just stopped. Raises DockerError.

        A container stays stopping until it exits, because `docker stop --time` overrides its timeout.
        """
        if self._docker.away_s() > 0:  # no more events would arrive
            return False
        while self._signalled:
            ids = sorted(self._signalled)
            rows = await self._docker.call(list_container_rows, filters={"id": ids})
            inspected = await self._docker.call(inspect_rows, rows, limit_s=SHORT_WAIT_S)
            containers = [*inspected.running, *map(read_listed, inspected.busy)]
            self._signalled.difference_update(ids)
            if len(containers) < len(ids):
                self._exited_at = read_steady()
            for container in containers:
                if COMPONENT_LABEL not in container.labels and self._signals.time_left(
                    container, read_steady()
                ):
                    self._stopping.add(container.id)
            since = read_steady() - _RECENT_S
            busy_ids = [row["Id"] for row in inspected.busy]
            undecided = [key for key in busy_ids if self._signals.has_signal_since(key, since)]
            if undecided:
                self._signalled.update(undecided)
                return True
        return bool(self._stopping) or read_steady() < self._exited_at + QUIET_S
