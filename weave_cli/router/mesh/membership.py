"""Reacts to topology changes: relays them, refreshes routes and dial targets, and drops unreachable peers.

Connections that only shorten routes are announced in batches, because each announcement makes every peer read
all of our connections. Until the batch is sent, sleeve takes a detour, and a broadcast may arrive twice.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh import rejections, topology
from weave_cli.router.mesh.channels import Channels
from weave_cli.router.mesh.dialling.connection_maker import ConnectionMaker
from weave_cli.router.mesh.events import MeshEvent, PeersForgotten, RoutesChanged
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.peers import PeerTable, UpdateResult
from weave_cli.router.mesh.rate_limit import RateLimiter, earliest
from weave_cli.router.mesh.routes import Routes

#: Minimum seconds between two searches for unreachable peers.
_COLLECT_GAP_S: Final = 1.0
#: Minimum seconds between two RoutesChanged events: the floor, and per known peer.
_ROUTES_GAP_S: Final = 0.1
_ROUTES_GAP_PER_PEER_S: Final = 0.005
#: In a large mesh, connections of other peers that only shorten routes are processed less often.
_SHORTCUTS_GAP_PER_PEER_S: Final = 0.025
_LARGE_MESH: Final = 32


class Membership:
    """Owns the channels `topology` and `rejections`. `emit` queues an event for the runtime."""

    def __init__(
        self,
        local_peer: LocalPeer,
        peers: PeerTable,
        routes: Routes,
        channels: Channels,
        maker: ConnectionMaker,
        rejected: rejections.Rejections,
        rng: random.Random,
        emit: Callable[[MeshEvent], None],
    ) -> None:
        self._local_peer = local_peer
        self._peers = peers
        self._routes = routes
        self._maker = maker
        self._emit = emit
        self._collections = RateLimiter(_COLLECT_GAP_S)
        self._route_reports = RateLimiter(_ROUTES_GAP_S)
        self._shortcuts = RateLimiter(0.0)
        self.updates = topology.TopologyUpdates(
            local_peer, peers, routes, channels, rng, maker.pause_s, lambda: maker.schedule.untried
        )
        self.rejections = rejected
        channels.open(
            topology.CHANNEL, topology.TopologyChannel(local_peer, peers, self._on_applied, maker.pause_s)
        )
        channels.open(rejections.CHANNEL, self.rejections)

    def topology_changed(self, now: float) -> None:
        self._routes.invalidate()
        self._route_reports.gap_s = max(_ROUTES_GAP_S, _ROUTES_GAP_PER_PEER_S * len(self._peers))
        self._route_reports.request(now)
        self.rejections.topology_changed(now)
        self._maker.refresh(now)

    def connection_changed(
        self, connection: LocalConnection, now: float, *, is_new_peer: bool = False
    ) -> None:
        """Announce a new or established connection of ours; later, if it only shortens routes."""
        remote = connection.remote
        if not connection.only_shortens_routes:
            self.topology_changed(now)
            self.updates.announce({remote} if is_new_peer else (), now)
            return
        if self._local_peer.name in self._peers[remote].established:
            self.topology_changed(now)
        else:  # frames take only connections that both ends list
            self._routes.invalidate()
            self.rejections.topology_changed(now)
            self._maker.refresh(now)
        self.updates.announce_later(now)

    def check_short_ids(self, names: Iterable[PeerName], now: float) -> None:
        if self._local_peer.resolve_short_id_conflict(names):
            self.updates.announce((), now)

    def collect(self, now: float) -> None:
        """Remove the peers that are no longer reachable."""
        if lost := self._peers.collect():
            self.topology_changed(now)
            names = frozenset(peer.name for peer in lost)
            self.rejections.peers_forgotten(names, now)
            self._emit(PeersForgotten(names))

    def collect_if_requested(self, now: float) -> None:
        """Remove unreachable peers now if their removal is pending.

        Call this before gossiping: in a ring, updates about unreachable peers could circulate forever.
        """
        if self._collections.take_early(now):
            self.collect(now)

    def next_wake(self) -> float | None:
        timers = (self._collections, self._route_reports, self._shortcuts)
        return earliest(self.updates.next_wake(), *(timer.due for timer in timers))

    def do_due_work(self, now: float) -> None:
        if self._shortcuts.take(now):
            self.topology_changed(now)
        if self._collections.take(now):
            self.collect(now)
        if (due := self.updates.next_wake()) is not None and due <= now:
            self.collect_if_requested(now)
            self.updates.send(now)

    def report_routes(self, now: float) -> None:
        if self._route_reports.take(now):
            self._emit(RoutesChanged())

    def _on_applied(self, result: UpdateResult, to_relay: frozenset[PeerName], now: float) -> None:
        if result.stale_self is not None:
            self._local_peer.exceed_version(result.stale_self)
            self.updates.announce((), now)
        self.check_short_ids(result.improved, now)
        for connection in filter(None, map(self._local_peer.connection_to, result.improved)):
            connection.was_announced |= self._local_peer.name in self._peers[connection.remote].linked
        if to_relay and result.has_only_shortcuts:
            self.updates.relay_later(to_relay, now)
        elif to_relay:
            self.updates.relay(to_relay, now)
        if not result.has_only_shortcuts:
            if result.improved:
                self.topology_changed(now)
            self._collections.request(now)
        elif result.improved:
            self._routes.invalidate()
            is_large = len(self._peers) >= _LARGE_MESH
            self._shortcuts.gap_s = _SHORTCUTS_GAP_PER_PEER_S * len(self._peers) if is_large else 0.0
            self._shortcuts.request(now)
