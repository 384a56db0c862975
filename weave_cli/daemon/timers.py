"""A timer for callbacks that schedule their own next call, and would never run again after an error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from weave_cli.daemon.supervision import TaskFailures


class Timer:
    """Calls its callback once after each start. A callback that raises an exception is called again."""

    def __init__(self, name: str, callback: Callable[[], None]) -> None:
        """Create an idle timer. Users see `name` in the log and in `weave doctor`."""
        self._callback = callback
        self._failures = TaskFailures(name)
        self._handle: asyncio.TimerHandle | None = None
        self._is_cancelled = False

    @property
    def due(self) -> float | None:
        """The time of the next call, on the event loop's clock; None if the timer is idle."""
        return None if self._handle is None else self._handle.when()

    def start(self, delay_s: float) -> None:
        """Schedule the next call, in place of any that is pending."""
        self.start_at(asyncio.get_running_loop().time() + delay_s)

    def start_at(self, due: float) -> None:
        self.cancel()
        self._is_cancelled = False
        self._handle = asyncio.get_running_loop().call_at(due, self._fire)

    def cancel(self) -> None:
        self._is_cancelled = True
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _fire(self) -> None:
        self._handle = None
        try:
            self._callback()
        except Exception as error:
            delay_s = self._failures.record(error)
            if self.due is None and not self._is_cancelled:
                self.start(delay_s)
