"""Decides within about half a second whether a VXLAN path that carries traffic is broken. No I/O.

A short timeout would mistake a busy router for a broken path, although the kernel forwards without it. So a
check counts evidence instead of time: each retry of its heartbeat comes with an echo request over TCP. If the
neighbour replies to several of those and acknowledges no heartbeat, the heartbeats are being lost.
"""

from __future__ import annotations

from typing import Final

#: On a working path with a shorter round trip, a check costs a single heartbeat.
_FIRST_WAIT_S: Final = 0.125
#: The minimum time between the later heartbeats. TCP retransmits about 1.6 s and 3.3 s after a loss, so the
#: wait for the next check and the check itself must together take less than 1.6 s.
_ROUND_S: Final = 0.04
#: With 20 % packet loss, one check in 400,000 loses this many heartbeats in a row.
ROUNDS: Final = 8


class PathCheck:
    """One check. Its connection sends the heartbeats and requests, and drops it after an acknowledgement."""

    def __init__(self, now: float) -> None:
        self.started_at = now
        #: When the next round is due; None while a reply is outstanding, so a busy neighbour gets no more.
        self.due: float | None = now + _FIRST_WAIT_S
        self._request = b""
        self._replies = 0

    @property
    def has_failed(self) -> bool:
        return self._replies >= ROUNDS

    def is_due(self, now: float) -> bool:
        return self.due is not None and now >= self.due

    def on_request(self, body: bytes) -> None:
        """Begin a round: a heartbeat was sent, and an echo request with this body."""
        self.due = None
        self._request = body

    def on_reply(self, body: bytes, now: float, *, last_heartbeat_at: float) -> None:
        """Count an echo reply, unless it is a repeat or belongs to another round."""
        if self.due is None and body == self._request:
            self._replies += 1
            self.due = max(now, last_heartbeat_at + _ROUND_S)
