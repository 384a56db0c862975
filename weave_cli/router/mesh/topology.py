"""Gossip channel `topology` (docs/protocol/mesh.md#topology).

Go routers send their own changes, and relay those of others, to a few random neighbours, so in a full mesh
every peer receives each change several times. Our routers send their own changes to all neighbours and
announce this in a feature. Their descriptions are therefore relayed and repeated only to peers that are not
their neighbours. While a mesh of twenty routers forms, that saves five of six messages.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.mesh.channels import Channels
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router.mesh.local_peer import LocalPeer
from weave_cli.router.mesh.peers import Peer, PeerTable, UpdateResult
from weave_cli.router.mesh.rate_limit import Debouncer, RateLimiter, earliest
from weave_cli.router.mesh.routes import Routes
from weave_cli.router.mesh.topology_codec import decode_peers, encode_peers

CHANNEL = "topology"

#: Announces that we send our own changes to all neighbours; Go routers ignore it.
_FEATURE: Final = "TopologyNews"
_ALL: Final = "all"
#: Announces that we have at least _WELL_CONNECTED connections.
_CONNECTIONS_FEATURE: Final = "WellConnected"
#: A peer's first connections are announced immediately. Otherwise other peers would forget it if its only
#: known neighbour failed.
_WELL_CONNECTED: Final = 4
#: Every update costs each peer work, so the interval grows with the mesh: seconds per known peer, then the
#: limits.
_GAP_PER_PEER_S: Final = 0.025
_MIN_GAP_S: Final = 0.1
_MAX_GAP_S: Final = 5.0
#: The limit for changes in reachability; Go routers always wait this long.
_MAX_URGENT_GAP_S: Final = 1.0
#: Shortcuts are announced after one interval without a new one, or at the latest after this many intervals.
_MAX_GAPS: Final = 12
#: A round of shortcut announcements is one message per pair of peers, so the time between rounds grows with
#: the square of the mesh size, in steps of this many peers: 3 s from 32 peers, 108 s from 192.
_PEERS_PER_STEP: Final = 32
_ROUND_GAP_S: Final = 3.0
_MAX_STEPS: Final = 6
#: In such a mesh, a peer with addresses left to try expects further shortcuts, and stretches its interval by
#: up to this factor.
_MAX_STRETCH: Final = 5
#: When a host fails, each of its neighbours notifies all of its own. With this many neighbours or more,
#: losses are batched, as hosts often fail together, and rounds are further apart. Times are per neighbour.
_MANY_NEIGHBOURS: Final = 32
_LOSS_QUIET_S: Final = 0.01
_LOSS_GAP_S: Final = 0.05
#: While dialling is paced, routers have no time for announcements that will soon be outdated. Shortcuts are
#: then announced after _QUIET_PAUSES without a new one, or at the latest after _MAX_PAUSES.
_QUIET_PAUSES: Final = 4
_MAX_PAUSES: Final = 500


class TopologyData(GossipData):
    """Descriptions of peers as of the time of sending; peers that are gone by then are omitted."""

    def __init__(self, peers: PeerTable, names: frozenset[PeerName]) -> None:
        self.peers = peers
        self.names = names
        #: Cached per state of the table, because an update goes to several neighbours.
        self._encoded: tuple[int, bytes] | None = None

    def merge(self, other: Self) -> Self:
        return self if other.names <= self.names else type(self)(self.peers, self.names | other.names)

    def encode(self, now: float) -> bytes:
        if self._encoded is None or self._encoded[0] != self.peers.changes:
            peers = (self.peers[name] for name in sorted(self.names) if name in self.peers)
            self._encoded = (self.peers.changes, encode_peers(peers))
        return self._encoded[1]


class TopologyChannel(Gossiper):
    """Applies updates to `peers`, and reports the result to `on_applied`.

    Changes are relayed with the node's next update instead of immediately, so that a forming mesh is not
    flooded. Broadcasts, which Go routers before 2.6 send, are relayed as broadcasts. `dial_pause_s` returns
    the current pause between dials.
    """

    def __init__(
        self,
        local_peer: LocalPeer,
        peers: PeerTable,
        on_applied: Callable[[UpdateResult, frozenset[PeerName], float], None],
        dial_pause_s: Callable[[], float],
    ) -> None:
        self._dial_pause_s = dial_pause_s
        self._local_peer = local_peer
        self._peers = peers
        self._on_applied = on_applied

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        raise RemoteProtocolError(f"unexpected topology gossip unicast from {format_peer_name(source)}")

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> TopologyData | None:
        result = self._peers.apply(decode_peers(data))
        self._on_applied(result, frozenset(), now)
        return TopologyData(self._peers, result.received) if result.received else None

    def on_gossip(self, data: bytes, now: float) -> TopologyData | None:
        result = self._peers.apply(decode_peers(data))
        self._on_applied(result, result.improved, now)
        return None

    def complete_state(self, now: float) -> TopologyData | None:
        return TopologyData(self._peers, self._peers.names)

    def periodic_state(self, neighbour: PeerName, now: float) -> TopologyData | None:
        """Return the topology for periodic gossip to a neighbour; None while a large mesh is forming.

        It omits what the neighbour receives directly: a full mesh of 200 takes more than a megabyte.
        """
        if self._dial_pause_s():
            return None
        names = (
            peer.name for peer in self._peers if neighbour not in _direct_recipients(peer, self._local_peer)
        )
        return TopologyData(self._peers, frozenset(names))


def _direct_recipients(peer: Peer, local_peer: LocalPeer) -> frozenset[PeerName]:
    """The peers known to receive this description directly from its author."""
    connection = local_peer.connection_to(peer.name)
    if connection is None or not connection.sends_to_all or connection.remote_uid != peer.uid:
        return frozenset()
    return peer.linked


def topology_features(connections: int = 0) -> Mapping[str, str]:
    return {_FEATURE: _ALL} | ({_CONNECTIONS_FEATURE: "true"} if connections >= _WELL_CONNECTED else {})


def are_well_connected(local_peer: Peer, features: Mapping[str, str]) -> bool:
    """Whether both peers have enough connections that another one need not be announced urgently."""
    return len(local_peer.links) >= _WELL_CONNECTED and _CONNECTIONS_FEATURE in features


def sends_to_all(features: Mapping[str, str]) -> bool:
    """Whether a peer with these features sends its own changes to all its neighbours."""
    return features.get(_FEATURE) == _ALL


class TopologyUpdates:
    """Collects changes for the next update, and limits the rate of updates."""

    def __init__(
        self,
        local_peer: LocalPeer,
        peers: PeerTable,
        routes: Routes,
        channels: Channels,
        rng: random.Random,
        dial_pause_s: Callable[[], float],
        count_untried: Callable[[], int],
    ) -> None:
        self._count_untried = count_untried
        self._dial_pause_s = dial_pause_s
        self._local_peer = local_peer
        self._us = local_peer.name
        self._peers = peers
        self._routes = routes
        self._channels = channels
        self._rng = rng
        self._urgent = RateLimiter(_MIN_GAP_S)
        self._routine = Debouncer()
        self._losses = Debouncer()
        self._relays = RateLimiter(_MIN_GAP_S)
        #: Peers that joined the mesh through one of our connections.
        self._introduced: set[PeerName] = set()
        self._relayed: set[PeerName] = set()
        self._late_relays = Debouncer()
        self._relayed_late: set[PeerName] = set()

    def announce(self, names: Iterable[PeerName], now: float) -> None:
        """Schedule an urgent update with our own description and those of these peers."""
        self._introduced.update(names)
        self._urgent.gap_s = min(self._gap_s, _MAX_URGENT_GAP_S)
        self._urgent.request(now)

    def announce_loss(self, now: float) -> None:
        """Schedule an update after one of our connections has ended."""
        count = len(self._local_peer.peer.links)
        if count < _MANY_NEIGHBOURS:
            self.announce((), now)
        else:
            gap_s = _LOSS_GAP_S * count
            self._losses.request(now, quiet_s=_LOSS_QUIET_S * count, max_wait_s=gap_s, gap_s=gap_s)

    def announce_later(self, now: float) -> None:
        """Schedule a batched update for a connection that only shortens routes."""
        self._request(self._routine, now)

    def relay(self, names: Iterable[PeerName], now: float) -> None:
        """Schedule relaying the changed descriptions of these peers."""
        self._relayed.update(names)
        self._relays.gap_s = self._gap_s
        self._relays.request(now)

    def relay_later(self, names: Iterable[PeerName], now: float) -> None:
        """Schedule a batched relay of these peers' new shortcuts; most neighbours get them directly."""
        self._relayed_late.update(names)
        self._request(self._late_relays, now)

    def _request(self, debouncer: Debouncer, now: float) -> None:
        steps = min(len(self._peers) // _PEERS_PER_STEP, _MAX_STEPS)
        pause_s = self._dial_pause_s()
        gap_s = self._gap_s * min(1 + steps * self._count_untried(), _MAX_STRETCH)
        debouncer.request(
            now,
            quiet_s=max(gap_s, _QUIET_PAUSES * pause_s),
            max_wait_s=max(_MAX_GAPS * gap_s, _MAX_PAUSES * pause_s),
            gap_s=_ROUND_GAP_S * steps**2,
        )

    def next_wake(self) -> float | None:
        if self._urgent.due is not None:  # relays wait for it
            return earliest(self._routine.due, self._losses.due, self._urgent.due)
        return earliest(self._routine.due, self._losses.due, self._relays.due, self._late_relays.due)

    def send(self, now: float) -> None:
        """Queue the updates that are due."""
        if self._urgent.take(now) or self._routine.is_due(now) or self._losses.is_due(now):
            self._routine.finish(now)
            self._losses.finish(now)
            ours = TopologyData(self._peers, frozenset({self._us, *self._introduced}))
            self._introduced.clear()
            self._channels.gossip_to_each(CHANNEL, lambda neighbour: ours)
        # Our own update must go first: receivers immediately forget a peer that has no known connection.
        if self._urgent.due is not None:
            return
        if self._relays.take(now):
            self._send_relayed(self._relayed, self._routes.random_neighbours(self._rng, excluding=self._us))
        if self._late_relays.is_due(now):
            self._late_relays.finish(now)
            neighbours = [connection.remote for connection in self._channels.few_neighbours()]
            self._send_relayed(self._relayed_late, neighbours)

    def _send_relayed(self, pending: set[PeerName], neighbours: Collection[PeerName]) -> None:
        recipients = {
            name: _direct_recipients(self._peers[name], self._local_peer)
            for name in pending
            if name in self._peers
        }
        pending.clear()

        def choose(neighbour: PeerName) -> TopologyData | None:
            if neighbour not in neighbours:
                return None
            names = frozenset(
                name for name in recipients if name != neighbour and neighbour not in recipients[name]
            )
            return TopologyData(self._peers, names) if names else None

        self._channels.gossip_to_each(CHANNEL, choose)

    @property
    def _gap_s(self) -> float:
        return min(max(_GAP_PER_PEER_S * len(self._peers), _MIN_GAP_S), _MAX_GAP_S)
