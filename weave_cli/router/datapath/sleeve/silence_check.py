"""Finds out within seconds that a sleeve path carries nothing, long before its heartbeats time out. No I/O.

The result is only reported: the connection stays open, so that it survives a short outage.
"""

from __future__ import annotations

from typing import Final

#: With 20 % loss in each direction, one check in 3,500 loses this many echoes in a row.
_MAX_UNANSWERED: Final = 8
#: Heartbeat intervals until the next one is overdue. Without echoes to confirm it, two may be lost.
_OVERDUE_INTERVALS: Final = 1.1
_OVERDUE_INTERVALS_WITHOUT_ECHO: Final = 3.1


class SilenceCheck:
    """Requests echoes from the first doubt until a reply arrives. Without echoes, heartbeats decide alone."""

    def __init__(self, has_echo: bool) -> None:
        self._has_echo = has_echo
        self._requests = 0
        #: When the next request is due; None while there is no doubt.
        self.next_request: float | None = None
        #: When the neighbour's next heartbeat is overdue; None at first, and after that time.
        self.overdue_at: float | None = None
        self.replied_at = float("-inf")

    @property
    def is_silent(self) -> bool:
        """Requests are counted instead of seconds, so that a stalled router does not blame the path."""
        return self._requests > _MAX_UNANSWERED if self._has_echo else self.overdue_at is None

    def expect_heartbeat(self, now: float, interval_s: float) -> None:
        intervals = _OVERDUE_INTERVALS if self._has_echo else _OVERDUE_INTERVALS_WITHOUT_ECHO
        self.overdue_at = now + intervals * interval_s

    def start_requests(self, now: float) -> None:
        if self._has_echo and self.next_request is None:
            self.next_request = now

    def on_request(self, now: float, interval_s: float) -> None:
        self.next_request = now + interval_s
        self._requests += 1

    def on_reply(self, now: float) -> None:
        self.replied_at = now
        self.next_request = None
        self._requests = 0
