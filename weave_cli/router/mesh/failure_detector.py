"""Finds neighbours that do not respond, such as hosts that lost power. No I/O.

It never ends a connection: a neighbour that was away for half a minute keeps it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from weave_cli.base.names import PeerName

#: The kernel sends probes after one and after two seconds of silence; the second one needs a moment, too.
SILENCE_LIMIT_S: Final = 2.2
#: A single packet may get lost.
_MIN_UNANSWERED: Final = 2
#: When to check again whether a neighbour responds that did not, or that has too few unanswered packets.
_RETURN_CHECK_S: Final = 1.0
_NEXT_PACKET_S: Final = 0.2
#: How long a neighbour still counts as not responding when its connection has ended. Connections of others to
#: it time out later, and until then it is in the topology.
_REMEMBERED_S: Final = 60.0
#: Neighbours are checked up to so much sooner than necessary, together with others.
_EARLY_S: Final = 1.1


def choose_idle_s(neighbours: int) -> int:
    """Seconds of silence before the first probe: with many neighbours, each is asked less often."""
    return min(1 + neighbours // 64, 3)


def is_silent(silence_s: float, unanswered: int) -> bool:
    """Whether a neighbour does not respond, by its last packet and how many of ours it has not answered."""
    return silence_s >= SILENCE_LIMIT_S and unanswered >= _MIN_UNANSWERED


class FailureDetector:
    """Call `check` with the state of all connections, and again after the seconds that it returns."""

    def __init__(self) -> None:
        self._silent_at: dict[PeerName, float] = {}
        #: When each neighbour that responded could be silent at the earliest.
        self._due: dict[PeerName, float] = {}

    def list_recent(self, now: float) -> set[PeerName]:
        """Neighbours that a check at this time may leave out."""
        return {name for name, due in self._due.items() if due > now + _EARLY_S}

    @property
    def silent(self) -> frozenset[PeerName]:
        """Neighbours that do not respond."""
        return frozenset(self._silent_at)

    def check(self, connections: Iterable[tuple[PeerName, float, int]], now: float) -> float | None:
        """Takes neighbours, seconds since their last packet, and how many of ours they have not answered.

        Returns None if there is nobody to watch.
        """
        self._due = {name: due for name, due in self._due.items() if due > now + _EARLY_S}
        delays_s = []
        responding = set()
        for name, silence_s, unanswered in connections:
            if is_silent(silence_s, unanswered):
                self._silent_at[name] = now
                delays_s.append(_RETURN_CHECK_S)
            else:
                responding.add(name)
                self._due[name] = now + max(SILENCE_LIMIT_S - silence_s, _NEXT_PACKET_S)
        if self._due:
            delays_s.append(min(self._due.values()) - now)
        for name, silent_at in list(self._silent_at.items()):
            if name in responding or now - silent_at >= _REMEMBERED_S:
                del self._silent_at[name]
            elif silent_at != now:
                delays_s.append(_REMEMBERED_S - (now - silent_at))
        return min(delays_s, default=None)
