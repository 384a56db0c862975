"""Finds out within seconds that a sleeve path carries nothing, long before its heartbeats time out. No I/O.

The result is only reported: the connection stays open, so that it survives a short outage.
"""

from __future__ import annotations

from typing import Final

#: With 20 % loss in each direction, one check in 3,500 loses this many echoes in a row.
_MAX_UNANSWERED: Final = 8


class EchoCheck:
    """Requests echoes from the first doubt until a reply arrives."""

    def __init__(self) -> None:
        #: When the next request is due; None while no check runs.
        self.next_wake: float | None = None
        self._requests = 0

    @property
    def has_failed(self) -> bool:
        """Requests are counted instead of seconds, so that a stalled router does not blame the path."""
        return self._requests > _MAX_UNANSWERED

    def start(self, now: float) -> None:
        if self.next_wake is None:
            self.next_wake = now

    def on_reply(self) -> None:
        self.next_wake = None
        self._requests = 0

    def take_request(self, now: float, interval_s: float) -> bool:
        """Whether a request is due; it counts as sent."""
        if self.next_wake is None or now < self.next_wake:
            return False
        self.next_wake = now + interval_s
        self._requests += 1
        return True
