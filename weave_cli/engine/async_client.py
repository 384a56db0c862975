"""Docker client for asyncio programs: runs calls and the event stream in threads.

The threads are daemon threads, so a hanging call delays neither the program nor its exit.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable, Iterable
from typing import Concatenate, Final, ParamSpec, TypeVar

from weave_cli.base.backoff import Backoff
from weave_cli.base.busy_containers import collect_busy
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.connection.client import Docker, open_docker
from weave_cli.engine.container_values import RunningContainer, read_running
from weave_cli.engine.events import Event, EventStream
from weave_cli.engine.inspections import SHORT_WAIT_S, STAGGER_S
from weave_cli.engine.lookup import inspect_when_unlocked

log = logging.getLogger(__name__)

P = ParamSpec("P")
T = TypeVar("T")
#: Its result is None if the container is not running. It raises DockerError.
Inspection = asyncio.Task[RunningContainer | None]

_MIN_BACKOFF_S: Final = 1.0
_BACKOFF_FACTOR: Final = 1.5
_MAX_BACKOFF_S: Final = 20.0


class AsyncDockerClient:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._client: Docker | None = None
        self._client_lock = threading.Lock()
        self._disconnected_at: float | None = float("-inf")
        self._sent: dict[str, Inspection] = {}
        self._unsent: dict[str, Inspection] = {}

    def away_s(self) -> float:
        """Seconds since Docker closed its event stream; 0 while it is open."""
        since = self._disconnected_at
        return 0.0 if since is None else asyncio.get_running_loop().time() - since

    async def call(
        self, function: Callable[Concatenate[Docker, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run `function` with a client in a thread. Raises DockerError."""
        return await in_thread(lambda: function(self._get_client(), *args, **kwargs), "docker")

    async def read_many(self, read: Callable[[Docker], T], on_unlocked: Callable[[], None]) -> T:
        """Like `call`, for a function that skips busy containers. Calls `on_unlocked` as each responds."""

        def run(client: Docker) -> tuple[T, Iterable[str]]:
            with collect_busy() as busy:
                return read(client), busy

        result, skipped = await self.call(run)
        for container_id in skipped:
            self.inspect(container_id).add_done_callback(
                lambda task: None if task.cancelled() else on_unlocked()
            )
        return result

    def inspect(self, container_id: str) -> Inspection:
        """Inspect a container, however long it is busy. Callers share the task, and must not cancel it.

        A container has one request at a time. One that is already sent may be outdated, so another follows.
        """
        if container_id not in self._unsent:
            inspection = asyncio.create_task(self._inspect_next(container_id))
            # Keeps asyncio from logging an error that no caller has needed.
            inspection.add_done_callback(lambda task: task.cancelled() or task.exception())
            self._unsent[container_id] = inspection
        return self._unsent[container_id]

    async def inspect_many(self, ids: Iterable[str]) -> dict[str, Inspection]:
        """Return the inspections that finish within a moment. The other containers are busy."""
        inspections = {}
        for container_id in ids:
            inspections[container_id] = self.inspect(container_id)
            await asyncio.wait([inspections[container_id]], timeout=STAGGER_S)
        if inspections:
            await asyncio.wait(inspections.values(), timeout=SHORT_WAIT_S)
        return {key: inspection for key, inspection in inspections.items() if inspection.done()}

    async def _inspect_next(self, container_id: str) -> RunningContainer | None:
        if container_id in self._sent:
            await asyncio.wait([self._sent[container_id]])
        self._sent[container_id] = self._unsent.pop(container_id)
        try:
            return read_running(await self.call(inspect_when_unlocked, container_id))
        finally:
            del self._sent[container_id]

    async def follow_events(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        """Follow events forever, resubscribing as needed. The callbacks run in this event loop.

        Events before `on_subscribed` are lost, so that callback should trigger a full resync.
        """
        loop = asyncio.get_running_loop()
        backoff = Backoff(_MIN_BACKOFF_S, _MAX_BACKOFF_S, _BACKOFF_FACTOR)
        while True:
            started = loop.time()
            try:
                await self._follow_once(on_subscribed, on_event)
                log.warning("Docker closed its event stream")
            except DockerError as error:
                log.warning("%s", error)
            if loop.time() - started > backoff.delay_s:
                backoff.reset()
            await asyncio.sleep(backoff.take())

    async def _follow_once(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        loop = asyncio.get_running_loop()
        streams: list[EventStream] = []

        def subscribed() -> None:
            self._disconnected_at = None
            on_subscribed()

        def read() -> None:
            # The engine may have been replaced by one that rejects the previous API version.
            client = open_docker(self._settings)
            with self._client_lock:
                self._client = client
            stream = EventStream(client)
            streams.append(stream)
            loop.call_soon_threadsafe(subscribed)
            for event in stream:
                loop.call_soon_threadsafe(on_event, event)

        try:
            await in_thread(read, "docker")
        finally:
            if self._disconnected_at is None:
                self._disconnected_at = loop.time()
            for stream in streams:
                stream.close()

    def _get_client(self) -> Docker:
        with self._client_lock:
            if self._client is None:
                self._client = open_docker(self._settings)
            return self._client
