"""Starts and ends background work: tasks, and threads for calls that may hang."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

log = logging.getLogger(__name__)

T = TypeVar("T")


async def unless(given_up: asyncio.Event, work: Coroutine[object, object, None]) -> None:
    """Await the work; cancel it when `given_up` is set, which is no error."""
    task = asyncio.ensure_future(work)
    watch = asyncio.ensure_future(given_up.wait())
    try:
        await asyncio.wait((task, watch), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
    finally:
        task.cancel()
        watch.cancel()


class Tasks:
    """The tasks of one owner: kept until they end, with failures logged."""

    def __init__(self, failure: str) -> None:
        """`failure`: beginning of the log line for a failed task, before the reason."""
        self._failure = failure
        self._running: set[asyncio.Task[None]] = set()

    def begin(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Start a task; it goes on even if the caller drops it."""
        task = asyncio.get_running_loop().create_task(work)
        self._running.add(task)
        task.add_done_callback(self._finished)
        return task

    async def ended(self) -> None:
        """Wait until all current tasks have ended, however they did."""
        await asyncio.gather(*self._running, return_exceptions=True)

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (problem := task.exception()) is not None:
            log.error("%s: %s", self._failure, problem)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Cancel those that run, and return when all have ended; what they raised counts as looked at."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def in_thread(function: Callable[[], T], name: str) -> T:
    """What the function gives or raises in a daemon thread; when cancelled, the thread is left to itself.

    One of asyncio's own threads would keep the process alive.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def settle(answer: Callable[[], None]) -> None:
        if not future.done():
            answer()

    def run() -> None:
        try:
            result = function()
        except Exception as error:
            answer = partial(future.set_exception, error)
        else:
            answer = partial(future.set_result, result)
        with suppress(RuntimeError):  # the loop has been closed
            loop.call_soon_threadsafe(settle, answer)

    threading.Thread(target=run, name=name, daemon=True).start()
    return await future
