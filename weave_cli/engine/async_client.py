"""Docker client for asyncio programs: runs calls and the event stream in threads.

The threads are daemon threads, so a hanging call delays neither the program nor its exit.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from typing import Concatenate, Final, ParamSpec, TypeVar

from weave_cli.base.backoff import Backoff
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.client import Docker, open_docker
from weave_cli.engine.events import Event, EventStream

log = logging.getLogger(__name__)

P = ParamSpec("P")
T = TypeVar("T")

_MIN_BACKOFF_S: Final = 1.0
_BACKOFF_FACTOR: Final = 1.5
_MAX_BACKOFF_S: Final = 20.0


class AsyncDockerClient:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._client: Docker | None = None
        self._client_lock = threading.Lock()
        self._disconnected_at: float | None = float("-inf")

    def away_s(self) -> float:
        """Seconds since Docker closed its event stream; 0 while it is open."""
        since = self._disconnected_at
        return 0.0 if since is None else asyncio.get_running_loop().time() - since

    async def call(
        self, function: Callable[Concatenate[Docker, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run `function` with a client in a thread. Raises DockerError."""
        return await in_thread(lambda: function(self._get_client(), *args, **kwargs), "docker")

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
