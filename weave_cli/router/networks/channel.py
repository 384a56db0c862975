"""The gossip channel `networks` (docs/protocol/overlay.md#isolated-networks).

It tells which peers have which isolated networks. Only these get frames of them by sleeve: a Go router would
deliver the frames to its one bridge. It also carries the definitions of networks on all hosts.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory
from weave_cli.router.networks.definitions import MAX_NETWORKS, Definition, merge_definitions, next_version
from weave_cli.router.networks.news import NetworkNews, Presence, decode_news

log = logging.getLogger(__name__)

CHANNEL: Final = "networks"


class NetworkChannel(Gossiper):
    """`on_change` is called when networks of other peers changed, `on_defined` when a definition did, ours
    included.
    """

    def __init__(
        self,
        us: PeerName,
        directory: PeerDirectory,
        on_change: Callable[[], None] = lambda: None,
        on_defined: Callable[[], None] = lambda: None,
        is_anybody_away: Callable[[], bool] = lambda: False,
    ) -> None:
        """is_anybody_away: does a host belong to the mesh that is not in it now? It may come back with
        networks that were removed meanwhile."""
        self._on_defined = on_defined
        self._is_anybody_away = is_anybody_away
        self._networks: dict[str, Definition] = {}
        self._ignored: set[str] = set()
        """Names of networks that the log has told of."""
        self._us = us
        self._directory = directory
        self._on_change = on_change
        self._rows: dict[PeerName, Presence] = {}

    def set_ours(self, vnis: Iterable[int], now: float) -> None:
        wanted = frozenset(vnis)
        before = self._rows.get(self._us)
        if before is None and not wanted:
            return
        if before is None or before.vnis != wanted:
            self._say_ours(wanted, now)

    def members(self) -> dict[int, frozenset[PeerName]]:
        """For each isolated network that others have: which peers."""
        found: dict[int, set[PeerName]] = {}
        for name, row in self._rows.items():
            if name != self._us:
                for vni in row.vnis:
                    found.setdefault(vni, set()).add(name)
        return {vni: frozenset(names) for vni, names in found.items()}

    def holders(self, vni: int) -> frozenset[PeerName]:
        """All peers that have this isolated network, including us."""
        return frozenset(name for name, row in self._rows.items() if vni in row.vnis)

    @property
    def networks(self) -> Mapping[str, Definition]:
        """Definitions by name, including removed ones."""
        return self._networks

    def restore(self, networks: Mapping[str, Definition]) -> None:
        self._networks = dict(networks)

    def has_room(self, name: str, now: float) -> bool:
        """Can a network of that name be made?"""
        self._expire(now)
        return name in self._networks or len(self._networks) < MAX_NETWORKS

    def _expire(self, now: float) -> None:
        """Forget the names of networks that nobody can bring back."""
        expired = [name for name, one in self._networks.items() if one.is_expired(now)]
        if expired and not self._is_anybody_away():
            for name in expired:
                del self._networks[name]
            self._on_defined()

    def define(self, name: str, definition: Definition, now: float) -> None:
        """Create or change a network on all hosts; the version is chosen here."""
        before = self._networks.get(name)
        version = next_version(now, -1 if before is None else before.version)
        self._networks[name] = replace(definition, version=version)
        self._on_defined()
        self.channel.broadcast(NetworkNews({}, {name: self._networks[name]}))

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        gone = [name for name in names if self._rows.pop(name, None) is not None]
        if gone:
            self._on_change()

    # Methods of Gossiper

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        self._learn(data, now)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> NetworkNews | None:
        return self._learn(data, now)

    def on_gossip(self, data: bytes, now: float) -> NetworkNews | None:
        return self._learn(data, now)

    def complete_state(self, now: float) -> NetworkNews | None:
        self._expire(now)
        if not self._rows and not self._networks:
            return None
        return NetworkNews(dict(self._rows), dict(self._networks))

    def _learn(self, data: bytes, now: float) -> NetworkNews | None:
        """Returns what was new."""
        told = decode_news(data)
        news: dict[PeerName, Presence] = {}
        for name, row in told.peers.items():
            known = self._rows.get(name)
            if known is not None and row.version <= known.version:
                continue
            if name == self._us:
                # From an earlier run of ours whose clock was ahead: our entry has to be the newest.
                self._say_ours(frozenset() if known is None else known.vnis, now, above=row.version)
            elif self._directory.is_known(name):
                news[name] = self._rows[name] = row
        if news:
            self._on_change()
        defined = self._learn_networks(told.networks, now)
        return NetworkNews(news, defined) if news or defined else None

    def _learn_networks(self, told: Mapping[str, Definition], now: float) -> dict[str, Definition]:
        for name in [name for name, one in told.items() if one.is_from_the_future(now)]:
            if name not in self._ignored and len(self._ignored) < MAX_NETWORKS:
                self._ignored.add(name)
                log.warning(
                    "ignoring network %s: its last change is dated more than a month ahead; "
                    "check the hosts' clocks",
                    name,
                )
        # Others may remember for longer what we have forgotten.
        told = {
            name: one
            for name, one in told.items()
            if not one.is_from_the_future(now) and (name in self._networks or not one.is_expired(now))
        }
        merged = merge_definitions(self._networks, told)
        if len(merged) > MAX_NETWORKS:
            log.warning("%d networks are known: others are not taken up", len(self._networks))
            merged = {name: one for name, one in merged.items() if name in self._networks}
        news = {name: one for name, one in merged.items() if self._networks.get(name) != one}
        if news:
            self._networks = merged
            self._on_defined()
        return news

    def _say_ours(self, vnis: frozenset[int], now: float, *, above: int = 0) -> None:
        before = self._rows.get(self._us)
        version = next_version(now, above if before is None else max(above, before.version))
        row = self._rows[self._us] = Presence(version, vnis)
        self.channel.broadcast(NetworkNews({self._us: row}))
