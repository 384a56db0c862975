"""Next hops for unicast and broadcast (docs/protocol/mesh.md#routes).

Tables are computed on demand. Routers with the same topology compute the same routes.
"""

from __future__ import annotations

import itertools
import math
import random
from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.router.mesh.peers import PeerTable

#: Given a peer and candidates, returns the candidates that the peer has a usable link to.
Neighbours = Callable[[PeerName, set[PeerName]], set[PeerName]]


def find_routes(
    start: PeerName, neighbours: Neighbours, known: Iterable[PeerName], stop: PeerName | None = None
) -> tuple[bool, dict[PeerName, PeerName]]:
    """Search breadth first from `start`; return whether `stop` was reached, and each peer's next hop.

    Peers at the same distance are visited in ascending order of name.
    """
    hops = {start: UNKNOWN_PEER}
    unreached = set(known) - {start}
    level = [start]
    while level:
        next_level: list[PeerName] = []
        for name in sorted(level):
            if name == stop:
                return True, hops
            reached = neighbours(name, unreached)
            hops.update(
                zip(reached, reached if name == start else itertools.repeat(hops[name]), strict=False)
            )
            unreached -= reached
            if not unreached:
                return stop in hops, hops
            next_level += reached
        level = next_level
    return False, hops


class _Tree:
    """Unicast and broadcast tables for one kind of link."""

    def __init__(self, us: PeerName, peers: PeerTable, neighbours: Neighbours) -> None:
        self._us = us
        self._peers = peers
        self._neighbours = neighbours
        self._unicast: dict[PeerName, PeerName] | None = None
        self._broadcast: dict[PeerName, tuple[PeerName, ...]] = {}

    @property
    def unicast(self) -> Mapping[PeerName, PeerName]:
        if self._unicast is None:
            _, self._unicast = find_routes(self._us, self._neighbours, self._peers.names)
        return self._unicast

    def broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        if source not in self._broadcast:
            known = self._peers.names
            is_reached, hops = find_routes(source, self._neighbours, known, stop=self._us)
            onwards = self._neighbours(self._us, set(known) - hops.keys()) if is_reached else ()
            self._broadcast[source] = tuple(sorted(onwards))
        return self._broadcast[source]


class Routes:
    """All routes; call `invalidate` after every change to the peer table."""

    def __init__(self, us: PeerName, peers: PeerTable) -> None:
        self._us = us
        self._peers = peers
        self.invalidate()

    def invalidate(self) -> None:
        """Discard the cached tables."""
        self._frames = _Tree(self._us, self._peers, self._symmetric_neighbours)
        self._gossip = _Tree(self._us, self._peers, self._all_neighbours)

    @property
    def unicast(self) -> Mapping[PeerName, PeerName]:
        """Next hops for frames, over links that both ends report as established."""
        return self._frames.unicast

    @property
    def unicast_all(self) -> Mapping[PeerName, PeerName]:
        """Next hops for gossip, over all links that the nearer peer lists."""
        return self._gossip.unicast

    def broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a frame that `source` broadcast, ascending."""
        return self._frames.broadcast(source) if source in self._peers else ()

    def broadcast_all(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a gossip broadcast from `source`, ascending."""
        return self._gossip.broadcast(source) if source in self._peers else ()

    def random_neighbours(self, rng: random.Random, *, excluding: PeerName) -> list[PeerName]:
        """Choose neighbours for gossip at random, weighted by the number of peers that each leads to."""
        weights = Counter(hop for hop in self.unicast_all.values() if hop not in (UNKNOWN_PEER, excluding))
        wanted = math.floor(2 * math.log2(len(self.unicast_all)))
        if wanted >= len(weights):
            return sorted(weights)
        # Taking the largest u ** (1 / weight) is weighted sampling without replacement.
        draws = {name: rng.random() ** (1 / weight) for name, weight in sorted(weights.items())}
        return sorted(draws, key=draws.__getitem__, reverse=True)[:wanted]

    def count_links(self, name: PeerName) -> int:
        """How many connections that peer lists."""
        return len(self._peers[name].links) if name in self._peers else 0

    def _all_neighbours(self, name: PeerName, among: set[PeerName]) -> set[PeerName]:
        return among & self._peers[name].linked

    def _symmetric_neighbours(self, name: PeerName, among: set[PeerName]) -> set[PeerName]:
        peers = self._peers
        return {other for other in among & peers[name].established if name in peers[other].established}
