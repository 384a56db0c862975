"""A mesh node that behaves as routers 1.4 to 2.5 do where they differ (docs/protocol/mesh.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import Applied
from weave_cli.router.mesh.topology import CHANNEL, TopologyData, TopologyUpdates


class _OldUpdates(TopologyUpdates):
    """Tells of every change at once and as a broadcast, passes news on at once."""

    def announce(self, names: Iterable[PeerName], now: float) -> None:
        self._channels.broadcast(CHANNEL, self._us, TopologyData(self._peers, frozenset(names) | {self._us}))

    def announce_later(self, now: float) -> None:
        self.announce((), now)

    def relay(self, names: Iterable[PeerName], now: float) -> None:
        self._channels.gossip(CHANNEL, TopologyData(self._peers, frozenset(names)))


class OldNode(MeshNode):
    """Tells of every change at once and as a broadcast, passes news on at once, forgets at once."""

    def __init__(self, **facts: Any) -> None:
        super().__init__(**facts)
        self._topology = _OldUpdates(
            self._local_peer, self._peers, self._routes, self._channels, facts["rng"], lambda: 0.0
        )

    def features(self) -> Mapping[str, str]:
        return {}

    def connection_features(self, dialled: str | None, now: float) -> Mapping[str, str]:
        return {}

    def _on_applied(self, applied: Applied, to_pass_on: frozenset[PeerName], now: float) -> None:
        if applied.stale_self is not None:
            self._local_peer.exceed_version(applied.stale_self)
            self._topology.announce((), now)
        if applied.improved:
            self._topology_changed(now)
        self._collect(now)
        if to_pass_on:
            self._topology.relay(to_pass_on, now)
