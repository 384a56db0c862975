"""How often a router wants heartbeats on paths that work. No I/O.

With many neighbours each gets fewer, so that their sum stays at a few a second. A fault of the host, such as
a firewall that was reloaded, hits all paths, and so is still noticed within seconds on some of them. Then all
are checked at the shortest interval.
"""

from __future__ import annotations

from collections import deque
from typing import Final

#: The only one that routers of earlier releases know.
SHORTEST_INTERVAL_S: Final = 5
LONGEST_INTERVAL_S: Final = 50
#: From so many neighbours on, so many seconds. In few steps, as each is a message to all of them.
_INTERVALS_S: Final = ((128, LONGEST_INTERVAL_S), (64, 40), (32, 20), (12, 10))

#: So many paths that fall silent within this time are no coincidence.
_SUSPICIOUS: Final = 3
_SUSPICIOUS_WITHIN_S: Final = 10.0
#: Long enough for every broken path to be found at the shortest interval.
CHECK_S: Final = 15.0
#: With this latency, paths fall silent for lack of CPU time, and a check of all would silence more of them.
_OVERLOADED_S: Final = 0.5

_LONGEST_LATENCY_S: Final = 5.0


class HeartbeatPace:
    """One for all connections."""

    def __init__(self) -> None:
        self._failed_at: deque[float] = deque(maxlen=_SUSPICIOUS)
        self._checks_until = float("-inf")

    def interval_s(self, neighbours: int, now: float) -> int:
        if now < self._checks_until:
            return SHORTEST_INTERVAL_S
        return next((seconds for least, seconds in _INTERVALS_S if neighbours >= least), SHORTEST_INTERVAL_S)

    def on_silence(self, now: float, latency_s: float = 0.0) -> bool:
        """A path that worked has fallen silent; True if all are to be checked now, for CHECK_S."""
        if latency_s >= _OVERLOADED_S:
            return False
        self._failed_at.append(now)
        is_suspicious = (
            len(self._failed_at) == _SUSPICIOUS and now - self._failed_at[0] < _SUSPICIOUS_WITHIN_S
        )
        if not is_suspicious or now < self._checks_until:
            return False
        self._checks_until = now + CHECK_S
        return True


class Latency:
    """How long neighbours take to acknowledge heartbeats, on average; one for all connections.

    On a host that lacks CPU time that is seconds. Repeating heartbeats sooner would add to the load, and
    giving up sooner would blame the network.
    """

    def __init__(self) -> None:
        self.seconds = 0.0

    def add(self, seconds: float) -> None:
        """It rises quickly and falls slowly."""
        weight = 1 / 2 if seconds > self.seconds else 1 / 8
        self.seconds += weight * (min(seconds, _LONGEST_LATENCY_S) - self.seconds)

    def stretch(self, interval_s: float) -> float:
        """An interval within which an answer is expected."""
        return max(interval_s, 2 * self.seconds)
