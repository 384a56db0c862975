"""Collects the listings of all hosts for one network. No I/O; `now` is monotonic.

A host's listing is set aside when the host falls silent: about 2 s after a neighbour has failed, or 30 s
after any other host has. A failed link has the same effect until a third host relays.

A host may shut down without reporting that its containers stop, if it has `live-restore` or no plugin. So
once its router has stopped, its listing is dropped as soon as the host falls silent, or else after 30 s.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.peer_names import PeerName
from weave_cli.router.discovery.messages import Listing, Subscribe, Topic, Unchanged
from weave_cli.router.mesh.failure_detector import RESTART_S

_RENEW_S: Final = 5.0
#: The first request to a new router can get lost while routes change. The interval doubles up to _RENEW_S.
_FIRST_RETRY_S: Final = 0.25
#: How long the first list waits for hosts that had no containers. Go routers never respond.
_RESPONSE_S: Final = 2.0
#: How long after its last confirmation a listing is held: at least a minute of silence.
_HOLD_S: Final = 60.0 + _RENEW_S


@dataclass(slots=True)
class _Schedule:
    uid: int
    due_at: float
    backoff: Backoff = field(default_factory=lambda: Backoff(_FIRST_RETRY_S, _RENEW_S))


class Subscription:
    """The latest listing of each host, including this one."""

    def __init__(self, topic: Topic, expected: Iterable[PeerName], now: float) -> None:
        """Start without listings. `expected` are the hosts without which the list would be partial."""
        self.topic = topic
        self.expected = frozenset(expected)
        self.listings: dict[PeerName, Listing] = {}
        #: The last listings of hosts that have stopped responding, whose link may only have stalled.
        self.held: dict[PeerName, Listing] = {}
        #: Whether the listings may be served. Once true, it stays so.
        self.is_ready = False
        #: The hosts that had containers when their router left the mesh, and are not known to be down.
        self.stopped: set[PeerName] = set()
        self._started_at = now
        self._confirmed_at: dict[PeerName, float] = {}
        self._schedules: dict[PeerName, _Schedule] = {}

    def receive(self, peer: PeerName, message: Listing | Unchanged, now: float) -> None:
        if message.topic == self.topic and peer in self._schedules:
            if isinstance(message, Listing):
                self.listings[peer] = message
                self.held.pop(peer, None)
            if peer in self.listings:
                self._confirmed_at[peer] = now

    def take_requests(self, uids: Mapping[PeerName, int], now: float) -> Iterator[tuple[PeerName, Subscribe]]:
        """Yield the requests that are due. `uids` identifies the running router of each responsive host."""
        kept = {peer: entry for peer, entry in self._schedules.items() if uids.get(peer) == entry.uid}
        self._schedules = {peer: kept.get(peer) or _Schedule(uid, now) for peer, uid in uids.items()}
        for peer, schedule in self._schedules.items():
            if now >= schedule.due_at:
                schedule.due_at = now + schedule.backoff.take()
                yield peer, Subscribe(self.topic, self.listings[peer].digest if peer in self.listings else "")

    def settle(self, silent: Set[PeerName], now: float) -> None:
        """Hold or drop the listings of lost hosts, and update `is_ready`. `silent` hosts do not respond."""
        self.forget(self.stopped & silent)  # the router stopped first, so the host has shut down
        self.stopped.update(peer for peer, listing in self.listings.items() if listing.containers)
        self.stopped -= {*self._schedules, *silent}
        for peer, confirmed_at in list(self._confirmed_at.items()):
            if now >= confirmed_at + (RESTART_S if peer in self.stopped else _HOLD_S):
                self._drop(peer)
            elif peer in self.listings and (peer in silent or now >= confirmed_at + RESTART_S):
                self.held[peer] = self.listings.pop(peer)
        age_s = now - self._started_at
        awaited = self.expected.union(self._schedules if age_s < _RESPONSE_S else ())
        self.is_ready |= age_s >= RESTART_S or awaited - silent <= self.listings.keys()
        if self.is_ready:
            self.expected = frozenset(peer for peer, listing in self.listings.items() if listing.containers)

    def forget(self, peers: Set[PeerName]) -> None:
        """Drop the listings of hosts that are known to be gone."""
        self.stopped -= peers
        for peer in peers:
            self._drop(peer)

    def _drop(self, peer: PeerName) -> None:
        self.listings.pop(peer, None)
        self.held.pop(peer, None)
        self._confirmed_at.pop(peer, None)

    def list_missing(self) -> set[PeerName]:
        """The hosts that should have sent a listing, and have not."""
        return {*self.expected, *self._schedules} - self.listings.keys()
