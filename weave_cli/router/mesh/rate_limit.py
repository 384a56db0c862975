"""Limits how often some work is done: at once after a quiet time, otherwise after a minimum interval.

Go routers always collect events for a fixed time before they act. Acting on the first event at once makes
small meshes converge faster, and the interval still limits the traffic.
"""

from __future__ import annotations


class RateLimiter:
    """One kind of work; `gap_s` is the minimum time between two rounds."""

    def __init__(self, gap_s: float) -> None:
        self.gap_s = gap_s
        self._last = float("-inf")
        self._due: float | None = None

    def request(self, now: float) -> None:
        """Request a round; further requests before it is due change nothing."""
        if self._due is None:
            self._due = max(now, self._last + self.gap_s)

    def set_back(self, by_s: float) -> None:
        self._last -= by_s
        if self._due is not None:
            self._due -= by_s

    @property
    def due(self) -> float | None:
        """When the requested round may be done; None if there is none."""
        return self._due

    def take_early(self, now: float) -> bool:
        """True once for each requested round, due or not; the caller does it then."""
        if self._due is None:
            return False
        self._due = None
        self._last = now
        return True

    def take(self, now: float) -> bool:
        """True once for each round that is due; the caller does it then."""
        return self._due is not None and self._due <= now and self.take_early(now)


class Debouncer:
    """Work that waits until its requests have stopped coming."""

    def __init__(self) -> None:
        self._first: float | None = None
        #: When the work may be done; None if it was not requested.
        self.due: float | None = None
        self._done_at = float("-inf")

    def request(self, now: float, *, quiet_s: float, longest_s: float, gap_s: float = 0.0) -> None:
        """It is due `quiet_s` after the last request, and at the latest `longest_s` after the first; but
        never sooner than `gap_s` after it was done.
        """
        self._first = now if self._first is None else self._first
        self.due = max(min(now + quiet_s, self._first + longest_s), self._done_at + gap_s)

    def is_due(self, now: float) -> bool:
        return self.due is not None and self.due <= now

    def finish(self, now: float) -> None:
        """The work was done. If that was for another reason, before it was due, no gap follows."""
        self._done_at = now if self.is_due(now) else float("-inf")
        self._first = self.due = None

    def set_back(self, by_s: float) -> None:
        self._done_at -= by_s
        if self._first is not None and self.due is not None:
            self._first -= by_s
            self.due -= by_s
