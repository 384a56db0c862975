"""Timers that limit how often work is done.

Go routers always collect events for a fixed time before they act. Acting on the first event immediately makes
small meshes converge faster, and a minimum interval still limits the traffic.
"""

from __future__ import annotations


def earliest(*times: float | None) -> float | None:
    """The first of these deadlines; None stands for never."""
    return min((time for time in times if time is not None), default=None)


class RateLimiter:
    """Allows a run immediately after a quiet period, and otherwise `gap_s` after the previous run."""

    def __init__(self, gap_s: float) -> None:
        self.gap_s = gap_s
        self._last = float("-inf")
        #: When the requested run is due; None if there is none.
        self.due: float | None = None

    def request(self, now: float) -> None:
        """Request a run; further requests before it is due have no effect."""
        if self.due is None:
            self.due = max(now, self._last + self.gap_s)

    def take_early(self, now: float) -> bool:
        """Consume the request even if it is not due yet. If True, the caller must do the work."""
        if self.due is None:
            return False
        self.due = None
        self._last = now
        return True

    def take(self, now: float) -> bool:
        """Consume the request if it is due. If True, the caller must do the work."""
        return self.due is not None and self.due <= now and self.take_early(now)


class Debouncer:
    """Delays work until its requests stop arriving."""

    def __init__(self) -> None:
        self._first: float | None = None
        #: When the work is due; None if it was not requested.
        self.due: float | None = None
        self._done_at = float("-inf")

    def request(self, now: float, *, quiet_s: float, max_wait_s: float, gap_s: float = 0.0) -> None:
        """Schedule the work `quiet_s` after the last request, but at most `max_wait_s` after the first.

        It is never due sooner than `gap_s` after the previous run.
        """
        self._first = now if self._first is None else self._first
        self.due = max(min(now + quiet_s, self._first + max_wait_s), self._done_at + gap_s)

    def is_due(self, now: float) -> bool:
        return self.due is not None and self.due <= now

    def finish(self, now: float) -> None:
        """Record a run. One that happened early, for another reason, does not start a gap."""
        self._done_at = now if self.is_due(now) else float("-inf")
        self._first = self.due = None
