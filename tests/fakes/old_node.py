"""A mesh node that behaves like Go routers 1.4 to 2.5 (docs/protocol/mesh.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.membership import Membership
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import UpdateResult
from weave_cli.router.mesh.topology import CHANNEL, TopologyData, TopologyUpdates


class _OldUpdates(TopologyUpdates):
    def announce(self, names: Iterable[PeerName], now: float) -> None:
        self._channels.broadcast(CHANNEL, self._us, TopologyData(self._peers, frozenset(names) | {self._us}))

    def announce_later(self, now: float) -> None:
        self.announce((), now)

    def relay(self, names: Iterable[PeerName], now: float) -> None:
        self._channels.gossip(CHANNEL, TopologyData(self._peers, frozenset(names)))


class _OldMembership(Membership):
    def _on_applied(self, result: UpdateResult, to_relay: frozenset[PeerName], now: float) -> None:
        if result.stale_self is not None:
            self._local_peer.exceed_version(result.stale_self)
            self.updates.announce((), now)
        if result.improved:
            self.topology_changed(now)
        self.collect(now)
        if to_relay:
            self.updates.relay(to_relay, now)


class OldNode(MeshNode):
    """Broadcasts every change, relays updates and forgets unreachable peers, all without delay."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        parts = (self._local_peer, self._peers, self._routes, self._channels)
        self._membership = _OldMembership(
            *parts, self._maker, self.rejections, options["rng"], self._events.append
        )
        self._channels._digests.offer = lambda *_: False
        self._membership.updates = _OldUpdates(*parts, options["rng"], lambda: 0.0, lambda: 0)

    def features(self) -> Mapping[str, str]:
        return {}

    def connection_features(self, dialled: str | None, now: float) -> Mapping[str, str]:
        return {}
