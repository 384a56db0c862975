"""Decides when to announce this host's addresses to other hosts again. No I/O.

An announcement is a broadcast without acknowledgement, so it is repeated: for a while after the address has
appeared, and whenever a peer that may have missed it becomes reachable.
"""

from __future__ import annotations

import math
from bisect import bisect
from collections.abc import Hashable, Set
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from weave_cli.base.peer_names import PeerName

B = TypeVar("B", bound=Hashable)

#: Seconds after an address has appeared. The first ones outlast a stall that is too short to be noticed. The
#: last one comes after the timeout of a silent connection, when even a relayed peer is known to be lost.
_NEW_S: Final = (0, 1, 2, 3, 4, 5, 6, 7, 8, 10, 14, 22, 38, 70)
#: Seconds after a peer has become reachable.
_RETURN_S: Final = (0, 1, 2, 3, 4)
#: The pause between announcements, for each host of the mesh. Every container receives them, so all hosts
#: together send at most 100 per second.
_PAUSE_PER_HOST_S: Final = 0.01
#: If more announcements are due than the pauses allow, new addresses go first, because clients may be waiting
#: for them. These ages in seconds separate the groups, within which the addresses take turns.
_AGE_GROUPS_S: Final = (10, 70)
#: Of this many announcements, one is for the address that has waited longest, so that none starves.
_FAIR_TURN: Final = 4
_MAX_LOST_PEERS: Final = 1024


@dataclass(slots=True)
class _Entry:
    appeared_at: float
    due: list[float]
    """The times of the remaining announcements, in ascending order."""
    is_age_known: bool
    """False for the addresses that the router finds at its start, most of which are old."""
    sent_at: float = -math.inf

    @property
    def waiting_since(self) -> float:
        return max(self.appeared_at, self.sent_at)

    def rank(self, now: float) -> tuple[float, ...]:
        """The sort key of due announcements; the lowest goes first."""
        age_s = now - self.appeared_at if self.is_age_known else math.inf
        return bisect(_AGE_GROUPS_S, age_s), self.sent_at, age_s


class AnnouncementSchedule(Generic[B]):
    """The bindings of IP addresses to MAC addresses, and when each is announced."""

    def __init__(self) -> None:
        self._entries: dict[B, _Entry] = {}
        self._has_read_bindings = False
        self._sent_count = 0
        self._reachable: Set[PeerName] = frozenset()
        self._lost_at: dict[PeerName, float] = {}
        self._paused_until = -math.inf

    def set_bindings(self, bindings: Set[B], now: float) -> None:
        self._entries = {binding: entry for binding, entry in self._entries.items() if binding in bindings}
        for binding in bindings - self._entries.keys():
            due = [now + delay_s for delay_s in _NEW_S]
            self._entries[binding] = _Entry(now, due, is_age_known=self._has_read_bindings)
        self._has_read_bindings = True

    def set_reachable(self, peers: Set[PeerName], now: float) -> None:
        """Set the other hosts that frames reach."""
        self._lost_at |= dict.fromkeys(self._reachable - peers, now)
        # A peer that this router has never seen may have been away since before its start.
        absences = [self._lost_at.pop(peer, -math.inf) for peer in peers - self._reachable]
        self._reachable = peers
        while len(self._lost_at) > _MAX_LOST_PEERS:
            del self._lost_at[next(iter(self._lost_at))]
        lost_at = min(absences, default=math.inf)
        for entry in self._entries.values():
            if entry.appeared_at + _NEW_S[-1] >= lost_at:
                later = [due for due in entry.due if due > now + _RETURN_S[-1]]
                entry.due = [*(now + delay_s for delay_s in _RETURN_S), *later]

    def next_wake(self) -> float | None:
        """When `take` returns the next binding; None if nothing is left to announce."""
        due = min((entry.due[0] for entry in self._entries.values() if entry.due), default=None)
        return None if due is None else max(due, self._paused_until)

    def take(self, now: float) -> B | None:
        """Return a binding to announce now."""
        if now < self._paused_until:
            return None
        due = {
            binding: entry for binding, entry in self._entries.items() if entry.due and entry.due[0] <= now
        }
        if not due:
            return None
        self._sent_count += 1
        if self._sent_count % _FAIR_TURN:
            binding = min(due, key=lambda binding: due[binding].rank(now))
        else:
            binding = min(due, key=lambda binding: due[binding].waiting_since)
        entry = due[binding]
        entry.due = [time for time in entry.due if time > now]
        entry.sent_at = now
        self._paused_until = now + _PAUSE_PER_HOST_S * (1 + len(self._reachable))
        return binding
