"""The router's main step: after each event it settles all parts, and it wakes them when they asked for it.

Runs in the event loop's thread.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Protocol

from weave_cli.base.errors import StoreError

log = logging.getLogger(__name__)

#: Seconds between two attempts to write the journal.
_RETRY_S: Final = 1.0
#: A clock that goes back further than this was set; otherwise it was only adjusted.
_SET_BACK_S: Final = 1.0


class Sleeper(Protocol):
    """A part of the router that wants to be called at a certain time, in Unix seconds."""

    def next_wake(self) -> float | None: ...
    def on_wake(self, now: float) -> None: ...
    def set_back(self, by_s: float) -> None: ...


class Pump:
    """One per router."""

    def __init__(
        self, sleepers: Sequence[Sleeper], clock: Callable[[], float], settle: Callable[[], None]
    ) -> None:
        """sleepers: parts that may want to be woken. settle: does everything that is due; raises
        StoreError.
        """
        self._sleepers = sleepers
        self._clock = clock
        self._settle = settle
        self._timer: asyncio.TimerHandle | None = None
        self._is_running = False
        self._run_again = False
        self._told = ""
        """Why the database cannot be written, as the log says already."""
        self._clock_lead_s = clock() - time.monotonic()

    def run(self) -> None:
        """Settle everything. While the journal cannot be written, nothing is sent."""
        with suppress(StoreError):
            self.run_for_caller()

    def run_for_caller(self) -> None:
        """Settle everything, then set the timer.

        Raises StoreError; noted changes are kept and written later.
        """
        if self._is_running:
            # links that close while we settle call this again; one loop is enough
            self._run_again = True
            return
        self._follow_clock()
        self._is_running = True
        is_stuck = True
        try:
            self._run_again = True
            while self._run_again:
                self._run_again = False
                self._settle()
            is_stuck = False
            if self._told:
                self._told = ""
                log.info("the database can be written again")
        except StoreError as error:
            if error.message != self._told:
                self._told = error.message
                log.error("%s. %s Trying again", error.message, error.hint)
            raise
        finally:
            self._is_running = False
            self._set_alarm(_RETRY_S if is_stuck else None)

    def stop(self) -> None:
        if self._timer:
            self._timer.cancel()

    def _set_alarm(self, within_s: float | None) -> None:
        if self._timer:
            self._timer.cancel()
        delay_s = within_s
        if delay_s is None:
            wakes = [wake for one in self._sleepers if (wake := one.next_wake()) is not None]
            delay_s = max(0.0, min(wakes) - self._clock())
        self._timer = asyncio.get_running_loop().call_later(delay_s, self._on_alarm)

    def _follow_clock(self) -> None:
        """Parts wait for Unix times: a clock that is set back must not make them wait longer."""
        former_s, self._clock_lead_s = self._clock_lead_s, self._clock() - time.monotonic()
        set_back_s = former_s - self._clock_lead_s
        if set_back_s > _SET_BACK_S:
            log.warning("the clock was set back by %.0f s", set_back_s)
            for one in self._sleepers:
                one.set_back(set_back_s)

    def _on_alarm(self) -> None:
        # whatever fails, there is a next attempt
        self._set_alarm(_RETRY_S)
        self._follow_clock()
        now = self._clock()
        for one in self._sleepers:
            one.on_wake(now)
        self.run()
