"""Detects unresponsive ("silent") neighbours, such as hosts that lost power.

It never closes a connection, so one survives an outage of half a minute.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from weave_cli.base.names import PeerName

#: The kernel sends keepalive probes after one and two seconds; the rest is time for the second reply.
SILENCE_LIMIT_S: Final = 2.2
#: How long the containers of a host are assumed to run after its router has stopped.
RESTART_S: Final = 30.0
#: One packet may simply be lost.
_MIN_UNANSWERED: Final = 2
#: Seconds until the next check of a silent neighbour, and of one with too few unacknowledged packets.
_RECHECK_S: Final = 1.0
_NEXT_PACKET_S: Final = 0.2
#: How long a neighbour stays silent after its connection has ended. It remains in the topology until its
#: connections to other peers time out too.
_RETENTION_S: Final = 60.0
#: A neighbour may be checked this much early, so that checks are batched.
_EARLY_S: Final = 1.1


def choose_idle_s(neighbours: int) -> int:
    """Idle seconds before the first keepalive probe; the more neighbours, the less often each is probed."""
    return min(1 + neighbours // 64, 3)


def is_silent(silence_s: float, unanswered: int) -> bool:
    """Whether a neighbour is unresponsive, given the age of its last packet and our unacknowledged ones."""
    return silence_s >= SILENCE_LIMIT_S and unanswered >= _MIN_UNANSWERED


class FailureDetector:
    """Tracks silent neighbours. Call `check` again after the delay that it returns."""

    def __init__(self) -> None:
        self._silent_at: dict[PeerName, float] = {}
        #: The earliest time at which each responsive neighbour could become silent.
        self._due: dict[PeerName, float] = {}

    def list_recent(self, now: float) -> set[PeerName]:
        """Neighbours that were heard so recently that a check at this time may skip them."""
        return {name for name, due in self._due.items() if due > now + _EARLY_S}

    @property
    def silent(self) -> frozenset[PeerName]:
        """The unresponsive neighbours."""
        return frozenset(self._silent_at)

    def check(self, connections: Iterable[tuple[PeerName, float, int]], now: float) -> float | None:
        """Update the state and return the seconds until the next check; None if there is nothing to watch.

        Each connection is (neighbour, seconds since its last packet, our unacknowledged packets).
        """
        self._due = {name: due for name, due in self._due.items() if due > now + _EARLY_S}
        delays_s = []
        responding = set()
        for name, silence_s, unanswered in connections:
            if is_silent(silence_s, unanswered):
                self._silent_at[name] = now
                delays_s.append(_RECHECK_S)
            else:
                responding.add(name)
                self._due[name] = now + max(SILENCE_LIMIT_S - silence_s, _NEXT_PACKET_S)
        if self._due:
            delays_s.append(min(self._due.values()) - now)
        for name, silent_at in list(self._silent_at.items()):
            if name in responding or now - silent_at >= _RETENTION_S:
                del self._silent_at[name]
            elif silent_at != now:
                delays_s.append(_RETENTION_S - (now - silent_at))
        return min(delays_s, default=None)
