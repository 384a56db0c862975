"""Adapts the heartbeat interval of working paths to the size and load of the mesh. No I/O.

The more neighbours there are, the fewer heartbeats each gets, so that the total stays at a few per second. A
local fault, such as a firewall reload, affects all paths, so it is still noticed on some of them within
seconds. All paths are then checked at the shortest interval.
"""

from __future__ import annotations

from collections import deque
from typing import Final

#: It also applies until the peer requests an interval.
MIN_INTERVAL_S: Final = 5
MAX_INTERVAL_S: Final = 50
#: (minimum number of neighbours, interval). Few steps, because each change is a message to every neighbour.
_INTERVALS_S: Final = ((128, MAX_INTERVAL_S), (64, 40), (32, 20), (12, 10))

#: This many paths failing within this time indicate a local fault.
_BURST_FAILURES: Final = 3
_BURST_WINDOW_S: Final = 10.0
#: Long enough for every broken path to be found at the shortest interval.
CHECK_S: Final = 15.0
#: Above this latency, paths fail for lack of CPU time, and checking all of them would make more fail.
_OVERLOADED_S: Final = 0.5

_MAX_LATENCY_S: Final = 5.0


class HeartbeatPace:
    """Chooses the heartbeat interval; shared by all connections."""

    def __init__(self) -> None:
        self._failed_at: deque[float] = deque(maxlen=_BURST_FAILURES)
        self._checks_until = float("-inf")

    def interval_s(self, neighbours: int, now: float) -> int:
        if now < self._checks_until:
            return MIN_INTERVAL_S
        return next((seconds for minimum, seconds in _INTERVALS_S if neighbours >= minimum), MIN_INTERVAL_S)

    def on_silence(self, now: float, latency_s: float = 0.0) -> bool:
        """Record that a working path went silent. Returns True if all paths must be checked, for CHECK_S."""
        if latency_s >= _OVERLOADED_S:
            return False
        self._failed_at.append(now)
        is_burst = len(self._failed_at) == _BURST_FAILURES and now - self._failed_at[0] < _BURST_WINDOW_S
        if not is_burst or now < self._checks_until:
            return False
        self._checks_until = now + CHECK_S
        return True


class Latency:
    """The moving average of the time to acknowledge a heartbeat; shared by all connections.

    On an overloaded host it is several seconds. Retrying sooner would add to the load, and timing out sooner
    would blame the network.
    """

    def __init__(self) -> None:
        self.seconds = 0.0

    def add(self, seconds: float) -> None:
        """Add a sample. The average rises quickly and falls slowly."""
        weight = 1 / 2 if seconds > self.seconds else 1 / 8
        self.seconds += weight * (min(seconds, _MAX_LATENCY_S) - self.seconds)

    def stretch(self, interval_s: float) -> float:
        """Lengthen a retry interval to at least twice the latency."""
        return max(interval_s, 2 * self.seconds)
