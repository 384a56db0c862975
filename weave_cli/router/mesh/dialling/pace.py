"""Limits how many addresses are dialled at once, and sets the pause between attempts.

Each connection costs both routers CPU time. If hundreds dialled each other at once, connections would time
out and be redialled indefinitely. So a large mesh forms like TCP slow start: dialling speeds up while routers
respond promptly, and slows down when they do not.
"""

from __future__ import annotations

import math
import random
from collections import deque
from typing import Final

#: Concurrent attempts while routers are not busy. A router is busy if it delays its introduction by _BUSY_S.
_MAX_CONCURRENT: Final = 4
_BUSY_S: Final = 0.15
#: Busy routers are dialled one at a time, unless no more than this many addresses remain.
_UNPACED_BACKLOG: Final = 8
#: Maximum number of network round trips in an introduction.
_ROUND_TRIPS: Final = 4
_MEASUREMENT_LIFETIME_S: Final = 60.0

#: Pauses begin when the mesh lacks this many connections, at one second per 3000. That gives six seconds when
#: 200 hosts start together, and none when a few more join them.
_PAUSE_THRESHOLD: Final = 1500
_FIRST_PAUSE_PER_CONNECTION_S: Final = 1 / 3000
#: An attempt with this delay leaves the pause unchanged; others at most halve or double it.
_TARGET_DELAY_S: Final = 0.08
_MAX_STEP: Final = 2.0
#: Limits of the pause, as a multiple of the initial pause and in seconds.
_SCALE_LIMITS: Final = (1 / 128, 8.0)
_MIN_PAUSE_S: Final = 0.1
_MAX_PAUSE_S: Final = 30.0

#: How long an attempt counts against the limit before the TCP connection is accepted (the host may be down),
#: and after.
_CONNECT_TIMEOUT_S: Final = 0.2
_INTRODUCTION_TIMEOUT_S: Final = 10.0


class DialPace:
    """Tracks how much longer recent introductions took than network latency explains."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._delays_s = deque([0.0] * 3, maxlen=3)
        self._measured_at = 0.0
        #: The median of the recent delays, so that one slow peer does not affect the others.
        self._delay_s = 0.0
        self._first_pause_s = 0.0
        self._scale = 1.0
        #: When the current pause began, and its random length as a multiple of `pause_s`.
        self._paused_at = 0.0
        self._jitter = 1.0

    def began(self, now: float) -> None:
        """Record the start of an attempt, which also starts a pause."""
        if self.pause_s:
            self._paused_at = now
            self._jitter = self._rng.uniform(0.5, 1.5)

    def responded(self, took_s: float, round_trip_s: float, now: float) -> None:
        """Record the end, successful or not, of an attempt whose TCP connection was accepted."""
        delay_s = min(max(took_s - _ROUND_TRIPS * round_trip_s, 0), _INTRODUCTION_TIMEOUT_S)
        self._delays_s.append(delay_s)
        self._measured_at = now
        self._adjust(math.sqrt(delay_s / _TARGET_DELAY_S))

    def unreached(self) -> None:
        """Record an attempt that reached no router and so caused no load, as is common behind a firewall."""
        self._adjust(0)

    def _adjust(self, factor: float) -> None:
        scale = self._scale * min(max(factor, 1 / _MAX_STEP), _MAX_STEP)
        self._scale = min(max(scale, _SCALE_LIMITS[0]), _SCALE_LIMITS[1])

    def update(self, waiting: int, missing: int, now: float) -> None:
        """Update the state; call this before reading the properties.

        `waiting` counts our addresses without a connection, `missing` the pairs of known peers without one.
        """
        if not waiting or (missing < _PAUSE_THRESHOLD and not self.pause_s):
            self._first_pause_s = 0.0
        elif missing >= _PAUSE_THRESHOLD:
            if not self._first_pause_s:
                self._scale = 1.0
                self._paused_at = now
                self._jitter = self._rng.random()
            self._first_pause_s = max(self._first_pause_s, missing * _FIRST_PAUSE_PER_CONNECTION_S)
        is_known = waiting > _UNPACED_BACKLOG and now - self._measured_at < _MEASUREMENT_LIFETIME_S
        self._delay_s = delay_s if is_known and (delay_s := sorted(self._delays_s)[1]) >= _BUSY_S else 0.0

    @property
    def max_concurrent(self) -> int:
        return 1 if self._delay_s or self.pause_s else _MAX_CONCURRENT

    @property
    def pause_s(self) -> float:
        pause_s = min(self._scale * self._first_pause_s, _MAX_PAUSE_S)
        return pause_s if pause_s >= _MIN_PAUSE_S else 0.0

    @property
    def paused_until(self) -> float:
        return self._paused_at + self._jitter * self.pause_s if self.pause_s else 0.0

    def attempt_timeout_s(self, *, is_accepted: bool) -> float:
        """How long an attempt counts against `max_concurrent`."""
        return (
            _INTRODUCTION_TIMEOUT_S
            if is_accepted
            else min(max(_CONNECT_TIMEOUT_S, 3 * self._delay_s), _INTRODUCTION_TIMEOUT_S)
        )
