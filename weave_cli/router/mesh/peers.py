"""The table of known peers, and how updates change it (docs/protocol/mesh.md#applying-an-update)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name

#: Versions are unsigned 64-bit counters on the wire.
MAX_VERSION: Final = 2**64 - 1

#: Short IDs are 12-bit numbers, including 0.
SHORT_IDS: Final = 4096

#: Far more than any real mesh has. Without a limit, a few malicious messages could add millions.
MAX_PEERS: Final = 1 << 14


class TopologyLink(NamedTuple):
    """A connection in a peer's own list; `address` is the other end as that peer sees it."""

    remote: PeerName
    address: str
    outbound: bool
    established: bool


@dataclass(frozen=True, kw_only=True)
class Peer:
    """A peer's description of itself. A peer known only from others' links has UID 0 and version 0."""

    name: PeerName
    nickname: str = ""
    uid: int = 0
    version: int = 0
    short_id: int | None = None
    links: tuple[TopologyLink, ...] = ()

    @cached_property
    def linked(self) -> frozenset[PeerName]:
        """The peers to which this peer lists a connection."""
        return frozenset([link.remote for link in self.links])

    @cached_property
    def established(self) -> frozenset[PeerName]:
        """The peers to which this peer lists an established connection."""
        names = [link.remote for link in self.links if link.established]
        return self.linked if len(names) == len(self.links) else frozenset(names)

    def __hash__(self) -> int:
        # Hashing the links is slow, and descriptions that agree on these fields are nearly always equal.
        return hash((self.name, self.uid, self.version))

    def __str__(self) -> str:
        return f"{format_peer_name(self.name)}({self.nickname})"


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateResult:
    """The result of applying a topology update."""

    received: frozenset[PeerName]
    #: The received peers that were new or changed.
    improved: frozenset[PeerName]
    #: Whether the only changes are additional connections between known peers.
    has_only_shortcuts: bool = field(default=False, compare=False)
    #: The version of a previous run of this router that is still circulating and must be exceeded.
    stale_self: int | None


class PeerTable:
    """Every known peer by name, always including the local peer."""

    def __init__(self, local_peer: Peer) -> None:
        self._our_name = local_peer.name
        self._peers = {local_peer.name: local_peer}
        #: Change counter: anything computed from the table is valid while it stays the same.
        self.changes = 0
        #: The same for the names and UIDs alone, which most updates leave as they are.
        self.uid_changes = 0

    def __contains__(self, name: object) -> bool:
        return name in self._peers

    def __getitem__(self, name: PeerName) -> Peer:
        return self._peers[name]

    def __iter__(self) -> Iterator[Peer]:
        return iter(self._peers.values())

    def __len__(self) -> int:
        return len(self._peers)

    def get(self, name: PeerName) -> Peer | None:
        return self._peers.get(name)

    @property
    def names(self) -> frozenset[PeerName]:
        return frozenset(self._peers)

    def put(self, peer: Peer) -> None:
        """Add or replace an entry regardless of version: the local peer, or a new neighbour."""
        known = self._peers.get(peer.name)
        self._peers[peer.name] = peer
        self.changes += 1
        if known is None or known.uid != peer.uid:
            self.uid_changes += 1

    def apply(self, update: Sequence[Peer]) -> UpdateResult:
        """Apply a decoded update.

        Raises RemoteProtocolError, and changes nothing, if there would be too many peers.
        """
        # The links of a known description lead to peers that are known or were removed as unreachable.
        unread = [peer for peer in update if not self._has(peer)]
        mentioned = set[PeerName]().union(*(peer.linked for peer in unread))
        unknown = mentioned.union(peer.name for peer in unread) - self._peers.keys()
        if len(self._peers) + len(unknown) > MAX_PEERS:
            raise RemoteProtocolError(f"topology update with {len(unknown)} new peers, too many for a mesh")
        improved: set[PeerName] = set()
        has_only_shortcuts = not unknown
        stale_self: int | None = None
        for peer in unread:
            if peer.name == self._our_name:
                if self._is_earlier_self(peer):
                    stale_self = max(peer.version, stale_self or 0)
            elif self._is_newer(peer):
                known = self._peers.get(peer.name, peer)
                has_only_shortcuts &= known.uid in (0, peer.uid) and known.linked <= peer.linked
                self.put(peer)
                improved.add(peer.name)
        for name in mentioned - self._peers.keys():
            # Placeholder until the peer's own description arrives.
            self.put(Peer(name=name))
        return UpdateResult(
            received=frozenset(peer.name for peer in update),
            improved=frozenset(improved),
            has_only_shortcuts=has_only_shortcuts,
            stale_self=stale_self,
        )

    def _has(self, peer: Peer) -> bool:
        known = self._peers.get(peer.name)
        return known is not None and (
            known is peer
            or (known.version, known.uid, known.short_id) == (peer.version, peer.uid, peer.short_id)
        )

    def _is_earlier_self(self, peer: Peer) -> bool:
        ours = self._peers[self._our_name]
        return peer.uid != ours.uid and ours.version <= peer.version < MAX_VERSION

    def _is_newer(self, peer: Peer) -> bool:
        known = self._peers.get(peer.name)
        if known is None:
            return True
        if (peer.version, peer.uid) != (known.version, known.uid):
            return (peer.version, peer.uid) > (known.version, known.uid)
        return peer.short_id is not None and known.short_id is None

    def collect(self) -> tuple[Peer, ...]:
        """Remove and return the peers that cannot be reached by any chain of connections.

        All connections count, established or not. Our own entry must be up to date.
        """
        unreached = self._peers.keys() - {self._our_name}
        pending = [self._our_name]
        while pending and unreached:
            reached = unreached & self._peers[pending.pop()].linked
            unreached -= reached
            pending += reached
        lost = tuple(peer for name, peer in self._peers.items() if name in unreached)
        for peer in lost:
            del self._peers[peer.name]
            self.changes += 1
            self.uid_changes += 1
        return lost

    def unused_short_ids(self) -> list[int]:
        """The free short IDs, ascending."""
        used = {peer.short_id for peer in self}
        return [short_id for short_id in range(SHORT_IDS) if short_id not in used]
