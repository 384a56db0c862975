"""Runs a daemon's long-lived tasks: logs their failures, restarts them, and lists those that keep failing.

A failure never ends the daemon, because input from a peer may have caused it.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from typing import Final
from weakref import WeakKeyDictionary

from weave_cli.base.backoff import Backoff
from weave_cli.base.clock import read_steady

log = logging.getLogger(__name__)

_FIRST_DELAY_S: Final = 0.5
#: Short, because Docker and containers wait for some tasks.
_MAX_DELAY_S: Final = 5.0
#: A task that has run for this long has recovered.
_RECOVERY_S: Final = 60.0
#: Fewer failures in a row may be one brief disturbance.
_MIN_FAILURES: Final = 5


class PermanentError(Exception):
    """Ends a supervised task for good, because no restart can help. The task is still listed as failing."""


class TaskFailures:
    """The failures of a task or timer since it last recovered."""

    def __init__(self, task: str) -> None:
        self.task = task
        self.count = 0
        self.error = ""
        """The latest one."""
        self.recovers_at = float("-inf")
        self._backoff = Backoff(_FIRST_DELAY_S, _MAX_DELAY_S)

    def record(self, error: BaseException) -> float:
        """Log a failure, and return the seconds to wait before the next attempt."""
        now = read_steady()
        if now >= self.recovers_at:
            self.count = 0
            self._backoff.reset()
        delay_s = self._backoff.take()
        text = f"{type(error).__name__}: {error}".removesuffix(": ")
        # The same traceback every few seconds would push everything else out of the log.
        is_new = self.count == 0 or text != self.error
        self.count += 1
        self.error = text
        self.recovers_at = now + delay_s + _RECOVERY_S
        _failed[self] = None
        message = "task '%s' failed, restarting it in %g s: %s"
        log.error(message, self.task, delay_s, text, exc_info=error if is_new else None)
        return delay_s

    def give_up(self, error: PermanentError) -> None:
        self.count = _MIN_FAILURES
        self.error = str(error)
        self.recovers_at = math.inf
        _failed[self] = None
        log.error("task '%s' has ended: %s", self.task, error)


#: An ordered set of this process's tasks and timers that have failed, and still exist.
_failed: WeakKeyDictionary[TaskFailures, None] = WeakKeyDictionary()


def supervise(name: str, run: Callable[[], Awaitable[object]]) -> asyncio.Task[None]:
    """Start a task that calls `run` again after each error, until it returns or the task is cancelled.

    The caller must keep the task. Users see `name` in the log and in `weave doctor`.
    """
    return asyncio.create_task(_restart_on_errors(name, run), name=name)


def list_failing_tasks() -> list[TaskFailures]:
    now = read_steady()
    return [entry for entry in _failed if entry.count >= _MIN_FAILURES and now < entry.recovers_at]


async def _restart_on_errors(name: str, run: Callable[[], Awaitable[object]]) -> None:
    failures = TaskFailures(name)
    try:
        while (error := await _run_once(run)) is not None:
            if isinstance(error, PermanentError):
                failures.give_up(error)
                await asyncio.Event().wait()
            delay_s = failures.record(error)
            await asyncio.sleep(delay_s)
    finally:
        _failed.pop(failures, None)


async def _run_once(run: Callable[[], Awaitable[object]]) -> BaseException | None:
    """Return the error that ended `run`; None if it returned."""
    try:
        await run()
    except (Exception, asyncio.CancelledError) as error:
        # Awaiting a cancelled future also raises CancelledError, although this task was not cancelled.
        if (task := asyncio.current_task()) is None or not task.cancelling():
            return error
        if isinstance(error, Exception):
            log.exception("task '%s' failed while it was stopping", task.get_name())
        raise asyncio.CancelledError from error
    return None
