"""The registrar's queue. Work that needs an inspection enters it only when Docker has responded."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from weave_cli.engine.async_client import AsyncDockerClient, Inspection
from weave_cli.engine.connection.client import Docker

T = TypeVar("T")
Work = Callable[[], Awaitable[None]]


class WorkQueue(asyncio.Queue[Work]):
    def __init__(self, docker: AsyncDockerClient) -> None:
        super().__init__()
        self._docker = docker
        self.inspecting: dict[Work, str] = {}
        """The container of each piece of work that needs an inspection and has not run yet."""
        self._outdated: set[Work] = set()
        self._reading: set[object] = set()
        """The unfinished tasks of `put_read`, which asyncio does not keep."""

    def put_later(self, delay_s: float, work: Work) -> None:
        asyncio.get_running_loop().call_later(delay_s, self.put_nowait, work)

    def put_read(
        self, read: Callable[[Docker], T], work: Callable[[asyncio.Task[T]], Awaitable[None]]
    ) -> None:
        """Query Docker, and then queue the work with the finished task."""
        task = asyncio.create_task(self._docker.call(read))
        self._reading.add(task)

        def queue_work(_: object) -> None:
            self._reading.remove(task)
            if not task.cancelled():
                task.exception()  # or asyncio would log an error that the work no longer needs
                self.put_nowait(partial(work, task))

        task.add_done_callback(queue_work)

    def put_inspected(self, container_id: str, work: Callable[[Inspection], Awaitable[None]]) -> None:
        """Inspect a container, and then queue the work with the finished inspection."""
        inspection = self._docker.inspect(container_id)

        async def run() -> None:
            del self.inspecting[run]
            is_outdated = run in self._outdated
            self._outdated.discard(run)
            if is_outdated and (inspection.exception() or inspection.result()):
                self.put_inspected(container_id, work)
            else:
                await work(inspection)

        self.inspecting[run] = container_id
        inspection.add_done_callback(lambda _: self.put_nowait(run))

    def is_inspecting(self, container_id: str) -> bool:
        return container_id in self.inspecting.values()

    def invalidate(self, container_id: str) -> None:
        """Repeat a container's pending inspections, so that none undoes an event that has overtaken it."""
        self._outdated.update(work for work, key in self.inspecting.items() if key == container_id)
