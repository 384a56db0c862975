"""Remembers when other hosts could not be reached, in bounded memory. No I/O; `now` is monotonic."""

from __future__ import annotations

import logging
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.mesh.failure_detector import RESTART_S, SILENCE_LIMIT_S
from weave_cli.router.mesh.peers import Peer
from weave_cli.router_api.report.outages import MAX_OUTAGES, HostOutages, Outages

log = logging.getLogger(__name__)

_DAY_S: Final = 86400.0


@dataclass(slots=True)
class _Absence:
    since: float
    uid: int
    was_owner: bool
    was_silent: bool = False


class _Outage(NamedTuple):
    name: PeerName
    nickname: str
    seconds: float
    ended_at: float


class OutageHistory:
    """Follows the other hosts, and records each outage at its end."""

    def __init__(self, list_owners: Callable[[], Iterable[PeerName]]) -> None:
        """Start without hosts. `list_owners` returns those that own addresses."""
        self._list_owners = list_owners
        #: The UID of each reachable host.
        self._uids: dict[PeerName, int] = {}
        self._absences: dict[PeerName, _Absence] = {}
        self._outages: deque[_Outage] = deque(maxlen=MAX_OUTAGES)
        self._count = 0
        self._seconds = 0.0

    def update(self, others: Iterable[Peer], silent: Set[PeerName], now: float) -> None:
        """Compare the other hosts in the mesh with those of the last call. `silent` ones do not respond."""
        reachable = {peer.name: peer for peer in others if peer.established and peer.name not in silent}
        lost = self._uids.keys() - reachable.keys()
        owners = set(self._list_owners()) if lost or self._absences else set()
        for name in lost:
            if name in silent:
                self._absences[name] = _Absence(now - SILENCE_LIMIT_S, self._uids[name], name in owners)
            elif name in owners:  # a host that leaves for good gives its addresses away
                self._absences[name] = _Absence(now, self._uids[name], was_owner=True)
        self._uids = {name: peer.uid for name, peer in reachable.items()}
        for name, absence in list(self._absences.items()):
            absence.was_silent |= name in silent
            was_removed = absence.was_owner and name not in owners
            if was_removed or len(self._absences) > MAX_OUTAGES:
                del self._absences[name]
            elif name in reachable:
                self._end(reachable[name], self._absences.pop(name), now)

    def _end(self, peer: Peer, absence: _Absence, now: float) -> None:
        seconds = now - absence.since
        harmless_s = SILENCE_LIMIT_S if peer.uid == absence.uid else RESTART_S
        if absence.was_silent or seconds >= harmless_s:
            nickname = escape_line(peer.nickname)
            log.info(
                "outage ended: %s(%s) was unreachable for %.0f s",
                format_peer_name(peer.name),
                nickname,
                seconds,
            )
            self._outages.append(_Outage(peer.name, nickname, seconds, now))
            self._count += 1
            self._seconds += seconds

    def report(self, now: float) -> Outages | None:
        """The totals, and a summary of the last day for each host; None if there was no outage."""
        if not self._count:
            return None
        by_host = defaultdict(list)
        for outage in self._outages:
            if now - outage.ended_at < _DAY_S:
                by_host[outage.name].append(outage)
        return {
            "Count": self._count,
            "Seconds": round(self._seconds),
            "LastDay": [_summarize(outages, now) for outages in by_host.values()],
        }


def _summarize(outages: list[_Outage], now: float) -> HostOutages:
    last = outages[-1]
    return {
        "Name": format_peer_name(last.name),
        "NickName": last.nickname,
        "Count": len(outages),
        "Seconds": round(sum(outage.seconds for outage in outages)),
        "LongestSeconds": round(max(outage.seconds for outage in outages)),
        "SecondsSinceLast": round(now - last.ended_at),
    }
