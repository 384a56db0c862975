"""How many addresses are dialled at a time.

Each connection is work for both routers. Hundreds that dial each other at once would be so slow that
connections time out and are dialled again, without end.
"""

from __future__ import annotations

from collections import deque
from typing import Final

#: So many attempts at a time while routers are not busy: they are if they delay an introduction that long.
_AT_ONCE: Final = 4
_BUSY_S: Final = 0.15
#: Else one at a time, unless so few addresses are left.
_UNPACED_BACKLOG: Final = 8
#: From so many addresses on, also with a pause of this many times the delay. Routers that share a machine
#: must leave some of it idle, or those with the most neighbours fall behind and lose them.
_PAUSING_BACKLOG: Final = 64
_PAUSE_FACTOR: Final = 20
_LONGEST_PAUSE_S: Final = 15.0
#: An introduction takes at most so many round trips of the network.
_ROUND_TRIPS: Final = 4
_REMEMBERED_S: Final = 60.0

#: An attempt counts for so long if the host does not answer, which may be down; and if only its kernel does.
_UNANSWERED_S: Final = 0.2
_ANSWERED_S: Final = 10.0


class DialPace:
    """Follows how much longer the last introductions took than the network needs."""

    def __init__(self) -> None:
        self._delays_s = deque([0.0] * 3, maxlen=3)
        self._measured_at = 0.0
        self._is_pausing = False
        #: One slow peer says nothing about the others, so this is their median.
        self.delay_s = 0.0

    def add(self, took_s: float, round_trip_s: float, now: float) -> None:
        """An attempt has succeeded."""
        self._delays_s.append(min(max(took_s - _ROUND_TRIPS * round_trip_s, 0), _ANSWERED_S))
        self._measured_at = now

    def update(self, waiting: int, now: float) -> None:
        """Call this before reading the rest; waiting: the number of addresses without a connection."""
        self._is_pausing = waiting >= _PAUSING_BACKLOG or (self._is_pausing and waiting > _UNPACED_BACKLOG)
        is_known = waiting > _UNPACED_BACKLOG and 0 <= now - self._measured_at < _REMEMBERED_S
        self.delay_s = delay_s if is_known and (delay_s := sorted(self._delays_s)[1]) >= _BUSY_S else 0.0

    @property
    def at_once(self) -> int:
        return 1 if self.delay_s else _AT_ONCE

    @property
    def pause_s(self) -> float:
        return min(_PAUSE_FACTOR * self.delay_s, _LONGEST_PAUSE_S) if self._is_pausing else 0.0

    @property
    def paused_until(self) -> float:
        return self._measured_at + self.pause_s if self.delay_s else 0.0

    def patience_s(self, *, is_answered: bool) -> float:
        """For how long an attempt counts against the limit."""
        return _ANSWERED_S if is_answered else min(max(_UNANSWERED_S, 3 * self.delay_s), _ANSWERED_S)
