"""Next hops for unicast and broadcast (docs/protocol/mesh.md#routes).

Tables are computed on demand. Routers with the same topology compute the same routes.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from itertools import repeat

from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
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
            hops.update(zip(reached, reached if name == start else repeat(hops[name]), strict=False))
            unreached -= reached
            if not unreached:
                return stop in hops, hops
            next_level += reached
        level = next_level
    return False, hops


class RouteTable:
    """Unicast and broadcast routes over one kind of link."""

    def __init__(self, us: PeerName, peers: PeerTable, neighbours: Neighbours) -> None:
        self._us = us
        self._peers = peers
        self._neighbours = neighbours
        self._broadcast: dict[PeerName, tuple[PeerName, ...]] = {}

    @cached_property
    def unicast(self) -> Mapping[PeerName, PeerName]:
        """Next hops by destination; UNKNOWN_PEER for the local peer."""
        return find_routes(self._us, self._neighbours, self._peers.names)[1]

    def broadcast(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours to which we relay a broadcast from `source`, ascending."""
        if source not in self._peers:
            return ()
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
        #: Over links that both ends report as established.
        self.frames = RouteTable(self._us, self._peers, self._symmetric_neighbours)
        #: Over all links that the nearer peer lists.
        self.gossip = RouteTable(self._us, self._peers, self._all_neighbours)

    def random_neighbours(self, rng: random.Random, *, excluding: PeerName) -> list[PeerName]:
        """Choose neighbours for gossip at random, weighted by the number of peers that each leads to."""
        hops = self.gossip.unicast
        weights = Counter(hop for hop in hops.values() if hop not in (UNKNOWN_PEER, excluding))
        wanted = math.floor(2 * math.log2(len(hops)))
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
