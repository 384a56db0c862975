"""Runs a daemon's long-lived tasks: logs their failures, restarts them, and lists those that keep failing.

A failure never ends the daemon, because input from a peer may have caused it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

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


@dataclass(slots=True, eq=False)
class TaskFailures:
    """The failures of a task since it last recovered."""

    task: str
    count: int = 0
    error: str = ""
    """The latest one."""
    recovers_at: float = float("-inf")


#: One entry for each running task of this process.
_supervised: list[TaskFailures] = []


def supervise(name: str, run: Callable[[], Awaitable[object]]) -> asyncio.Task[None]:
    """Start a task that calls `run` again after each error, until it returns or the task is cancelled.

    The caller must keep the task. Users see `name` in the log and in `weave doctor`.
    """
    return asyncio.create_task(_restart_on_errors(name, run), name=name)


def list_failing_tasks() -> list[TaskFailures]:
    now = read_steady()
    return [entry for entry in _supervised if entry.count >= _MIN_FAILURES and now < entry.recovers_at]


async def _restart_on_errors(name: str, run: Callable[[], Awaitable[object]]) -> None:
    failures = TaskFailures(name)
    backoff = Backoff(_FIRST_DELAY_S, _MAX_DELAY_S)
    _supervised.append(failures)
    try:
        while (error := await _run_once(run)) is not None:
            if read_steady() >= failures.recovers_at:
                failures.count = 0
                backoff.reset()
            _record(failures, error, backoff.delay_s)
            await asyncio.sleep(backoff.take())
    finally:
        _supervised.remove(failures)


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


def _record(failures: TaskFailures, error: BaseException, delay_s: float) -> None:
    text = f"{type(error).__name__}: {error}".removesuffix(": ")
    # The same traceback every few seconds would push everything else out of the log.
    is_new = failures.count == 0 or text != failures.error
    failures.count += 1
    failures.error = text
    failures.recovers_at = read_steady() + delay_s + _RECOVERY_S
    message = "task '%s' failed, restarting it in %g s: %s"
    log.error(message, failures.task, delay_s, text, exc_info=error if is_new else None)
