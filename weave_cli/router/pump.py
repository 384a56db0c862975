"""The router's main step: processes pending work after each event, and runs the timers of all parts.

Runs in the event loop's thread.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Protocol

from weave_cli.base.errors import StoreError
from weave_cli.daemon.supervision import TaskFailures

log = logging.getLogger(__name__)

#: Interval between attempts to write the journal.
_RETRY_S: Final = 1.0


class TimerSource(Protocol):
    """A part of the router with timers. Times are those of the steady clock."""

    def next_wake(self) -> float | None: ...
    def on_wake(self, now: float) -> None: ...


class _IsolatedSource:
    """Pauses a source that fails, so that it neither stops the others nor keeps the router busy."""

    def __init__(self, source: TimerSource) -> None:
        self._source = source
        self._failures = TaskFailures(f"timer of {type(source).__name__}")
        self._paused_until = float("-inf")

    def next_wake(self) -> float | None:
        wake = self._source.next_wake()
        return None if wake is None else max(wake, self._paused_until)

    def on_wake(self, now: float) -> None:
        if now < self._paused_until:
            return
        try:
            self._source.on_wake(now)
        except Exception as error:
            self._paused_until = now + self._failures.record(error)


class Pump:
    """Runs `settle` after each event and each timer, never re-entrantly."""

    def __init__(
        self, timer_sources: Sequence[TimerSource], clock: Callable[[], float], settle: Callable[[], None]
    ) -> None:
        """Create an idle pump.

        settle: does all pending work; may raise StoreError.
        """
        self._timer_sources = [*map(_IsolatedSource, timer_sources)]
        self._clock = clock
        self._settle = settle
        self._timer: asyncio.TimerHandle | None = None
        self._is_running = False
        self._is_stopped = False
        self._run_again = False
        self._logged_error = ""
        """The last write error that was logged."""

    def add_timer_source(self, source: TimerSource) -> None:
        self._timer_sources.append(_IsolatedSource(source))

    def run(self) -> None:
        """Do all pending work. A failed write is logged and retried."""
        if self._is_stopped:
            # A callback that was scheduled before the stop would find the database closed.
            return
        with suppress(StoreError):
            self.run_for_caller()

    def run_for_caller(self) -> None:
        """Do all pending work, and raise StoreError if the write fails.

        Queued changes are kept and written later.
        """
        if self._is_running:
            # Links that close during `settle` call this again; the running loop handles it.
            self._run_again = True
            return
        self._is_running = True
        delay_s = _RETRY_S
        try:
            self._run_again = True
            while self._run_again:
                self._run_again = False
                self._settle()
            delay_s = self._find_delay()
            if self._logged_error:
                self._logged_error = ""
                log.info("the database can be written again")
        except StoreError as error:
            delay_s = min(delay_s, self._find_delay())  # the mesh keeps working
            if error.message != self._logged_error:
                self._logged_error = error.message
                log.error("%s. %s Trying again", error.message, error.hint)
            raise
        finally:
            self._is_running = False
            self._set_timer(delay_s)

    def confirm(self) -> None:
        """Like `run_for_caller`, for a change that stays in effect if the write fails. The error says so."""
        try:
            self.run_for_caller()
        except StoreError as error:
            outcome = "the change is in effect, but a restart may undo it until this is fixed"
            raise StoreError(f"{outcome}: {error.message}", hint=error.hint) from error

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer:
            self._timer.cancel()

    def _find_delay(self) -> float:
        wakes = [wake for source in self._timer_sources if (wake := source.next_wake()) is not None]
        return max(0.0, min(wakes) - self._clock())

    def _set_timer(self, delay_s: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(delay_s, self._on_timer)

    def _on_timer(self) -> None:
        now = self._clock()
        for source in self._timer_sources:
            source.on_wake(now)
        self.run()
