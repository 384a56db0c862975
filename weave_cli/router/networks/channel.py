"""The gossip channel `networks` (docs/protocol/overlay.md#isolated-networks).

It announces which peers have which isolated networks. Sleeve sends a network's frames only to those peers,
because a Go router would deliver them to its only bridge. The channel also carries the network definitions.
"""

from __future__ import annotations

import hashlib
import logging
import math
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.peer_names import PeerName
from weave_cli.net.network_definition import MAX_NETWORKS, Definition, fingerprint
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory
from weave_cli.router.networks.acceptance import list_unaccepted_changes
from weave_cli.router.networks.definitions import Held, merge_definitions, next_version
from weave_cli.router.networks.messages import NetworkUpdate, Presence, decode_update

log = logging.getLogger(__name__)

CHANNEL: Final = "networks"
#: Time for a returning host to receive the tombstones and to act on them, also with periodic gossip alone.
RETURN_S: Final = 120.0


class NetworkChannel(Gossiper):
    """Holds the network definitions and each peer's isolated networks."""

    def __init__(
        self,
        us: PeerName,
        directory: PeerDirectory,
        *,
        on_change: Callable[[], None],
        on_defined: Callable[[], None],
        is_owner_away: Callable[[], bool],
        only_networks: Collection[str] = (),
        to_unix: ToUnix = same_time,
    ) -> None:
        """Create the gossip channel for networks.

        on_change: another peer's isolated networks changed. on_defined: a definition changed, here or
        elsewhere. is_owner_away: whether a peer that owns addresses is unreachable; it may return with
        networks that were removed in the meantime.
        """
        self._on_defined = on_defined
        self._to_unix = to_unix
        self._is_owner_away = is_owner_away
        #: Since when all hosts that own addresses have been present.
        self._present_since = math.inf if is_owner_away() else -math.inf
        self._networks: dict[str, Definition] = {}
        self.held: dict[str, Held] = {}
        """Maintained by the arbiter."""
        self.only_networks = only_networks
        self.accepted: dict[str, Definition] = {}
        """The definition that this host last accepted for each of `only_networks`. It outlasts a removal."""
        self.removed: dict[str, Definition] = {}
        """The definition that last lost against each tombstone in a merge."""
        self.witnessed: set[str] = set()
        """The networks whose latest change was made here, or announced while this host was connected."""
        self._ignored: set[str] = set()
        """Networks for which the clock warning was logged."""
        self._us = us
        self._directory = directory
        self._on_change = on_change
        self._presences: dict[PeerName, Presence] = {}

    def set_ours(self, vnis: Iterable[int], now: float) -> None:
        wanted = frozenset(vnis)
        before = self._presences.get(self._us)
        if wanted != (frozenset() if before is None else before.vnis):
            self._announce(wanted, now)

    def members(self) -> dict[int, frozenset[PeerName]]:
        """The other peers that have each isolated network, by VNI."""
        members: dict[int, set[PeerName]] = {}
        for name, presence in self._presences.items():
            if name != self._us:
                for vni in presence.vnis:
                    members.setdefault(vni, set()).add(name)
        return {vni: frozenset(names) for vni, names in members.items()}

    def holders(self, vni: int) -> frozenset[PeerName]:
        """All peers that have this isolated network, including this one."""
        return frozenset(name for name, presence in self._presences.items() if vni in presence.vnis)

    @property
    def latest(self) -> Mapping[str, Definition]:
        """The mesh's definitions by name, including removed ones."""
        return self._networks

    @property
    def networks(self) -> Mapping[str, Definition]:
        """Like `latest`, but with the definitions that this host's containers still use."""
        if not self.held:
            return self._networks
        return self._networks | {name: held.definition for name, held in self.held.items()}

    def is_excluded(self, name: str) -> bool:
        return bool(self.only_networks) and name not in self.only_networks

    def needs_automatic_network(self, name: str) -> bool:
        """Whether a listed network is a part of the automatic one, which a host with a list never has."""
        return name in self.only_networks and "automatic network" not in self.find_wanted(name).restrictions

    def find_wanted(self, name: str) -> Definition:
        """The definition that Docker should have: the latest, unless this host has not yielded to it."""
        held = self.held.get(name)
        return held.definition if held and not held.yields_to else self._networks[name]

    def list_unaccepted(self, name: str) -> tuple[str, ...]:
        """The changes in the latest definition that wait for this host's operator."""
        if name not in self.accepted or name not in self._networks:
            return ()
        return list_unaccepted_changes(self.accepted[name], self._networks[name])

    def accept(self, name: str) -> None:
        """Follow the latest definition at the operator's request, without disputing it."""
        if self.list_unaccepted(name):
            latest = self.accepted[name] = self._networks[name]
            self.held[name] = Held(self.networks[name], yields_to=fingerprint(name, latest))
        self._on_defined()

    def restore(self, networks: Mapping[str, Definition]) -> None:
        self._networks = dict(networks)

    def has_room(self, name: str, now: float) -> bool:
        """Whether a network with this name fits within MAX_NETWORKS."""
        self._expire(now)
        return name in self._networks or len(self._networks) < MAX_NETWORKS

    def _needs_old_tombstones(self, now: float) -> bool:
        """Whether a host that is away, or has just returned, could restore a removed network."""
        self._present_since = math.inf if self._is_owner_away() else min(self._present_since, now)
        return now < self._present_since + RETURN_S

    def _expire(self, now: float) -> None:
        expired = [
            name for name, definition in self._networks.items() if definition.is_expired(self._to_unix(now))
        ]
        if not self._needs_old_tombstones(now) and expired:
            for name in expired:
                del self._networks[name]
                self.removed.pop(name, None)
                self.witnessed.discard(name)
            self._on_defined()

    def add_version(self, name: str, definition: Definition, now: float) -> Definition:
        """Return the definition as `define` would publish it."""
        before = self._networks.get(name)
        version = next_version(self._to_unix(now), -1 if before is None else before.version)
        origin = version if before is None else min(before.origin, self.networks[name].origin)
        return replace(definition, version=version, origin=origin)

    def define(self, name: str, definition: Definition, now: float) -> None:
        """Create or change a network on all hosts; the version is chosen here."""
        self._networks[name] = self.add_version(name, definition, now)
        if name in self.only_networks and not definition.is_removed:
            self.accepted[name] = self._networks[name]
        self.removed.pop(name, None)
        self.witnessed.add(name)
        self._on_defined()
        self.publish(name)

    def reinstate(self, name: str, definition: Definition) -> None:
        """Override the latest definition, but no later one that is still on its way. The caller stores it."""
        self._networks[name] = replace(definition, version=next_version(0, self._networks[name].version))
        self.removed.pop(name, None)
        self.publish(name)

    def publish(self, name: str) -> None:
        self.channel.broadcast(self._select([name]))

    def send_to(self, peer: PeerName, name: str) -> None:
        self.channel.unicast(peer, self._select([name]).encode(0))

    def _select(self, names: Iterable[str]) -> NetworkUpdate:
        return NetworkUpdate({}, {name: self._networks[name] for name in names if name in self._networks})

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        if self._is_owner_away():
            self._present_since = math.inf
        removed = [name for name in names if self._presences.pop(name, None) is not None]
        if removed:
            self._on_change()

    # Methods of Gossiper

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        self._merge(data, now, is_announced=True)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> NetworkUpdate | None:
        return self._merge(data, now, is_announced=True)

    def on_gossip(self, data: bytes, now: float) -> NetworkUpdate | None:
        return self._merge(data, now, is_announced=False)

    def complete_state(self, now: float) -> NetworkUpdate | None:
        self._expire(now)
        if not self._presences and not self._networks:
            return None
        return NetworkUpdate(dict(self._presences), dict(self._networks))

    def make_digest(self, now: float) -> bytes | None:
        state = self.complete_state(now)
        return None if state is None else hashlib.sha256(state.encode(now)).digest()

    def knows_digest(self, digest: bytes, now: float) -> bool:
        return digest == self.make_digest(now)

    def _merge(self, data: bytes, now: float, *, is_announced: bool) -> NetworkUpdate | None:
        """Merge a received update; returns the part that was new.

        is_announced: it is about a change that was just made, rather than a neighbour's whole state.
        """
        received = decode_update(data)
        changed: dict[PeerName, Presence] = {}
        for name, presence in received.peers.items():
            known = self._presences.get(name)
            if known is not None and presence.version <= known.version:
                continue
            if name == self._us:
                # From an earlier run of this peer whose clock was ahead. The current entry must override it.
                self._announce(frozenset() if known is None else known.vnis, now, above=presence.version)
            elif self._directory.is_known(name):
                changed[name] = self._presences[name] = presence
        if changed:
            self._on_change()
        defined = self._merge_definitions(received.networks, now, is_announced=is_announced)
        return NetworkUpdate(changed, defined) if changed or defined else None

    def _merge_definitions(
        self, received: Mapping[str, Definition], now: float, *, is_announced: bool
    ) -> dict[str, Definition]:
        unix_time = self._to_unix(now)
        for name in [
            name for name, definition in received.items() if definition.is_from_the_future(unix_time)
        ]:
            if name not in self._ignored and len(self._ignored) < MAX_NETWORKS:
                self._ignored.add(name)
                log.warning(
                    "ignoring network %s: its last change is dated more than a month ahead; "
                    "check the hosts' clocks",
                    name,
                )
        # Other peers may keep tombstones that have already expired here.
        keeps_all = self._needs_old_tombstones(now)
        received = {
            name: definition
            for name, definition in received.items()
            if not definition.is_from_the_future(unix_time)
            and (keeps_all or name in self._networks or not definition.is_expired(unix_time))
        }
        merged = merge_definitions(self._networks, received)
        if len(merged) > MAX_NETWORKS:
            log.warning("ignoring new networks: at most %d are supported", MAX_NETWORKS)
            merged = {name: definition for name, definition in merged.items() if name in self._networks}
        changed = {
            name: definition for name, definition in merged.items() if self._networks.get(name) != definition
        }
        for name in received.keys() & self._networks.keys():
            loser = self._networks[name] if name in changed else received[name]
            if not merged[name].is_removed:
                self.removed.pop(name, None)
            elif not loser.is_removed:
                self.removed[name] = loser
        if changed:
            self._networks = merged
            self.witnessed.difference_update(changed)
            self.witnessed.update(changed if is_announced else ())
            self._on_defined()
        # A definition may just have been reinstated.
        return {name: self._networks[name] for name in changed}

    def _announce(self, vnis: frozenset[int], now: float, *, above: int = 0) -> None:
        before = self._presences.get(self._us)
        version = next_version(self._to_unix(now), above if before is None else max(above, before.version))
        presence = self._presences[self._us] = Presence(version, vnis)
        self.channel.broadcast(NetworkUpdate({self._us: presence}))
