"""How many addresses are dialled at a time, and how long the pause between two attempts is.

Each connection is work for both routers. Hundreds that dial each other at once would be so slow that
connections time out and are dialled again, without end. So a large mesh forms as TCP sends: it starts slowly,
speeds up while routers answer promptly, and slows down when they do not.
"""

from __future__ import annotations

import math
import random
from collections import deque
from typing import Final

#: So many attempts at a time while routers are not busy: they are if they delay an introduction that long.
_AT_ONCE: Final = 4
_BUSY_S: Final = 0.15
#: Else one at a time, unless so few addresses are left.
_UNPACED_BACKLOG: Final = 8
#: An introduction takes at most so many round trips of the network.
_ROUND_TRIPS: Final = 4
_REMEMBERED_S: Final = 60.0

#: Pauses begin when the mesh lacks so many connections, with a second for each 3000: six seconds if 200 hosts
#: start together, and none if a few join them.
_PAUSING_FROM: Final = 1500
_FIRST_PAUSE_PER_CONNECTION_S: Final = 1 / 3000
#: Each attempt halves the pause at most, or doubles it; one with this delay leaves it as it is.
_TARGET_DELAY_S: Final = 0.08
_LARGEST_STEP: Final = 2.0
#: Limits of the pause, as a multiple of the first one and in seconds.
_SCALES: Final = (1 / 128, 8.0)
_SHORTEST_PAUSE_S: Final = 0.1
_LONGEST_PAUSE_S: Final = 30.0

#: An attempt counts for so long if the host does not answer, which may be down; and if only its kernel does.
_UNANSWERED_S: Final = 0.2
_ANSWERED_S: Final = 10.0


class DialPace:
    """Follows how much longer the last introductions took than the network needs."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._delays_s = deque([0.0] * 3, maxlen=3)
        self._measured_at = 0.0
        #: One slow peer says nothing about the others, so this is their median.
        self._delay_s = 0.0
        self._first_pause_s = 0.0
        self._scale = 1.0
        #: When the current pause began, and its random length as a multiple of `pause_s`.
        self._paused_at = 0.0
        self._jitter = 1.0

    def began(self, now: float) -> None:
        """An attempt has begun, and with it a pause."""
        if self.pause_s:
            self._paused_at, self._jitter = now, self._rng.uniform(0.5, 1.5)

    def answered(self, took_s: float, round_trip_s: float, now: float) -> None:
        """An attempt that the host had accepted is over, with or without success."""
        delay_s = min(max(took_s - _ROUND_TRIPS * round_trip_s, 0), _ANSWERED_S)
        self._delays_s.append(delay_s)
        self._measured_at = now
        self._adjust(math.sqrt(delay_s / _TARGET_DELAY_S))

    def unanswered(self) -> None:
        """An attempt reached no router, so it was no work; behind a firewall, most end that way."""
        self._adjust(0)

    def _adjust(self, factor: float) -> None:
        scale = self._scale * min(max(factor, 1 / _LARGEST_STEP), _LARGEST_STEP)
        self._scale = min(max(scale, _SCALES[0]), _SCALES[1])

    def update(self, waiting: int, missing: int, now: float) -> None:
        """Call this before reading the rest.

        waiting: our addresses without a connection. missing: pairs of known peers without one.
        """
        if not waiting or (missing < _PAUSING_FROM and not self.pause_s):
            self._first_pause_s = 0.0
        elif missing >= _PAUSING_FROM:
            if not self._first_pause_s:
                self._scale, self._paused_at, self._jitter = 1.0, now, self._rng.random()
            self._first_pause_s = max(self._first_pause_s, missing * _FIRST_PAUSE_PER_CONNECTION_S)
        is_known = waiting > _UNPACED_BACKLOG and 0 <= now - self._measured_at < _REMEMBERED_S
        self._delay_s = delay_s if is_known and (delay_s := sorted(self._delays_s)[1]) >= _BUSY_S else 0.0

    def set_back(self, by_s: float) -> None:
        self._paused_at -= by_s
        self._measured_at -= by_s

    @property
    def at_once(self) -> int:
        return 1 if self._delay_s or self.pause_s else _AT_ONCE

    @property
    def pause_s(self) -> float:
        pause_s = min(self._scale * self._first_pause_s, _LONGEST_PAUSE_S)
        return pause_s if pause_s >= _SHORTEST_PAUSE_S else 0.0

    @property
    def paused_until(self) -> float:
        return self._paused_at + self._jitter * self.pause_s if self.pause_s else 0.0

    def patience_s(self, *, is_answered: bool) -> float:
        """For how long an attempt counts against the limit."""
        return _ANSWERED_S if is_answered else min(max(_UNANSWERED_S, 3 * self._delay_s), _ANSWERED_S)
