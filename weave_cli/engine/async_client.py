"""Docker for asyncio programs: calls and events run in threads.

The threads are daemon threads, so a hanging call delays neither the program nor its end.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from typing import Concatenate, Final, ParamSpec, TypeVar

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.client import Docker, open_docker
from weave_cli.engine.events import Event, EventStream

log = logging.getLogger(__name__)

P = ParamSpec("P")
T = TypeVar("T")

_FIRST_DELAY_S: Final = 1.0
_DELAY_GROWTH: Final = 1.5
_LONGEST_DELAY_S: Final = 20.0


class AsyncDockerClient:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._client: Docker | None = None
        self._opening = threading.Lock()
        self._lost_at: float | None = float("-inf")

    def away_s(self) -> float:
        """Seconds since Docker closed its event stream; 0 while it is open."""
        return 0.0 if self._lost_at is None else asyncio.get_running_loop().time() - self._lost_at

    async def call(
        self, function: Callable[Concatenate[Docker, P], T], *arguments: P.args, **options: P.kwargs
    ) -> T:
        """Run `function` with a client in a thread. Raises DockerError as it does."""
        return await in_thread(lambda: function(self._opened(), *arguments, **options), "docker")

    async def follow_events(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        """Call back in this event loop for each subscription and each event, forever.

        Events before `on_subscribed` are lost, so compare everything then.
        """
        loop = asyncio.get_running_loop()
        delay_s = _FIRST_DELAY_S
        while True:
            started = loop.time()
            try:
                await self._follow_once(on_subscribed, on_event)
                log.warning("Docker ended its event stream")
            except DockerError as error:
                log.warning("%s", error)
            if loop.time() - started > delay_s:
                delay_s = _FIRST_DELAY_S
            await asyncio.sleep(delay_s)
            delay_s = min(delay_s * _DELAY_GROWTH, _LONGEST_DELAY_S)

    async def _follow_once(
        self, on_subscribed: Callable[[], None], on_event: Callable[[Event], None]
    ) -> None:
        loop = asyncio.get_running_loop()
        streams: list[EventStream] = []

        def subscribed() -> None:
            self._lost_at = None
            on_subscribed()

        def read() -> None:
            # A separate client, because the stream occupies its connection.
            client = open_docker(self._settings)
            self._drop_outdated_client(client)
            stream = EventStream(client)
            streams.append(stream)
            loop.call_soon_threadsafe(subscribed)
            for event in stream:
                loop.call_soon_threadsafe(on_event, event)

        try:
            await in_thread(read, "docker")
        finally:
            if self._lost_at is None:
                self._lost_at = loop.time()
            for stream in streams:
                stream.close()

    def _drop_outdated_client(self, client: Docker) -> None:
        """The engine may have been replaced by one that refuses the old client's API version."""
        with self._opening:
            if self._client is not None and self._client.api.api_version != client.api.api_version:
                self._client = None

    def _opened(self) -> Docker:
        with self._opening:
            if self._client is None:
                self._client = open_docker(self._settings)
            return self._client
