"""Helpers for asyncio: short tasks, timeouts, and threads for calls that may block."""

from __future__ import annotations

import asyncio
import logging
import math
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import WeaveError

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Of the fastest polls. Slower ones use a multiple, so that an idle daemon wakes up only this often for them.
POLL_INTERVAL_S: Final = 2.0
_MIN_ALIGNED_DELAY_S: Final = 8.0
#: Keeps processes that share a clock from waking at the same time.
_PHASE_S: Final = read_steady()


async def run_until(event: asyncio.Event, work: Coroutine[object, object, None]) -> None:
    """Await `work`, but cancel it and return as soon as `event` is set."""
    task = asyncio.ensure_future(work)
    waiter = asyncio.ensure_future(event.wait())
    try:
        await asyncio.wait((task, waiter), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()
    finally:
        task.cancel()
        waiter.cancel()


class Tasks:
    """Keeps references to short tasks until they finish, and logs their failures.

    A task that must go on after a failure needs `supervise` instead.
    """

    def __init__(self, failure: str) -> None:
        """Create an empty set of tasks.

        failure: the prefix of the log line for a failed task.
        """
        self._failure = failure
        self._running: set[asyncio.Task[None]] = set()

    def start(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Start a task. The caller need not keep a reference to it."""
        task = asyncio.get_running_loop().create_task(work)
        self._running.add(task)
        task.add_done_callback(self._on_done)
        return task

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def wait(self) -> None:
        """Wait until all current tasks have finished, successfully or not."""
        await asyncio.gather(*self._running, return_exceptions=True)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            is_expected = isinstance(error, WeaveError | OSError)
            log.error("%s: %s", self._failure, error, exc_info=None if is_expected else error)


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    """Cancel the tasks, wait for them to finish, and discard their exceptions."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def in_thread(function: Callable[[], T], name: str) -> T:
    """Call `function` in a daemon thread, which is abandoned if the caller is cancelled.

    A thread of asyncio's executor would keep the process from exiting.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def settle(set_outcome: Callable[[], None]) -> None:
        if not future.done():
            set_outcome()

    def run() -> None:
        try:
            result = function()
        except Exception as error:
            set_outcome = partial(future.set_exception, error)
        else:
            set_outcome = partial(future.set_result, result)
        with suppress(RuntimeError):  # the loop has been closed
            loop.call_soon_threadsafe(settle, set_outcome)

    threading.Thread(target=run, name=name, daemon=True).start()
    return await future


async def wait_for_event(event: asyncio.Event, limit_s: float | None) -> bool:
    """Wait until the event is set or the timeout expires, and return whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()


def align_timer(when: float, now: float) -> float:
    """Delay a distant timer by up to a second, so that hundreds of timers share a few wake-ups."""
    return when if when - now < _MIN_ALIGNED_DELAY_S else math.ceil(when - _PHASE_S) + _PHASE_S


def time_to_tick(interval_s: float) -> float:
    """Return the delay to the next multiple of the interval, so that periodic tasks share their wake-ups.

    Waking up takes an idle daemon more CPU time than most of these tasks.
    """
    delay_s = -(read_steady() - _PHASE_S) % interval_s
    return delay_s if delay_s > interval_s / 100 else delay_s + interval_s  # a timer can fire early
