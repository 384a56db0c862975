"""Which neighbour leads to which peer (docs/protocol/mesh.md#routes).

Tables are computed on demand. Routers with the same data compute the same ones.
"""

from __future__ import annotations

import itertools
import math
import random
from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from weave_cli.base.names import UNKNOWN_PEER, PeerName
from weave_cli.router.mesh.peers import PeerTable

#: Returns those of some peers that a peer has a link to, for one of the two kinds of links.
Neighbours = Callable[[PeerName, set[PeerName]], set[PeerName]]


def find_routes(
    start: PeerName, neighbours: Neighbours, known: Iterable[PeerName], stop: PeerName | None = None
) -> tuple[bool, dict[PeerName, PeerName]]:
    """Breadth first from `start`: whether `stop` was met, and every known peer reached with its next hop.

    Peers of a level are visited in ascending order of their names.
    """
    hops = {start: UNKNOWN_PEER}
    unreached = set(known) - {start}
    level = [start]
    while level:
        following: list[PeerName] = []
        for name in sorted(level):
            if name == stop:
                return True, hops
            found = neighbours(name, unreached)
            hops.update(zip(found, found if name == start else itertools.repeat(hops[name]), strict=False))
            unreached -= found
            if not unreached:
                return stop in hops, hops
            following += found
        level = following
    return False, hops


class _Tree:
    """Unicast and broadcast tables for one kind of links."""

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
            found, hops = find_routes(source, self._neighbours, known, stop=self._us)
            onwards = self._neighbours(self._us, set(known) - hops.keys()) if found else ()
            self._broadcast[source] = tuple(sorted(onwards))
        return self._broadcast[source]


class Routes:
    """All routes; call `invalidate` after every change of the peers."""

    def __init__(self, us: PeerName, peers: PeerTable) -> None:
        self._us = us
        self._peers = peers
        self.invalidate()

    def invalidate(self) -> None:
        """Drop the tables."""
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
        """The neighbours that get a frame which `source` broadcast, ascending."""
        return self._frames.broadcast(source) if source in self._peers else ()

    def broadcast_all(self, source: PeerName) -> tuple[PeerName, ...]:
        """The neighbours that get a gossip broadcast of `source`, ascending."""
        return self._gossip.broadcast(source) if source in self._peers else ()

    def random_neighbours(self, rng: random.Random, *, excluding: PeerName) -> list[PeerName]:
        """Some neighbours for tag 4; the more peers one leads to, the likelier it is chosen."""
        weights = Counter(hop for hop in self.unicast_all.values() if hop not in (UNKNOWN_PEER, excluding))
        wanted = math.floor(2 * math.log2(len(self.unicast_all)))
        if wanted >= len(weights):
            return sorted(weights)
        # taking the largest u ** (1 / w) draws without repetition in proportion to the weights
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
