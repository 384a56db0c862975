"""Gossip channel `founding`: keeps connected hosts from dividing the range separately. No I/O.

Hosts without a ring announce themselves, and start the election as soon as none of them can expect a ring
from elsewhere. Until then each remembers the voters that it has met, which count towards its quorum. See
docs/protocol/addresses.md#founding.

A ring is expected from elsewhere while any of the hosts has a target that it cannot reach. A host that has
joined with a token counts its inviter as a voter, so it never divides the range alone.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol, Self

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router.mesh.node import MeshNode

CHANNEL: Final = "founding"

# The flags of one run of a router. They are never cleared.
_ABSTAINS: Final = 1
_READY: Final = 2
_FOUNDER: Final = 4
_EPHEMERAL: Final = 8

_RANGE: Final = struct.Struct(">QQ")
_ENTRY: Final = struct.Struct(">QB")
_MAX_ENTRIES: Final = 4096
_VOTERS_KEY: Final = "known_voters"
#: Changes are collected for this long, because a review computes the routes.
_DEBOUNCE_PER_PEER_S: Final = 0.02
#: Targets can be identified or forgotten without a change of the topology.
_POLL_S: Final = 5.0


class TextStore(Protocol):
    def find_text(self, key: str) -> str | None: ...
    def save_text(self, key: str, text: str) -> None: ...


@dataclass(frozen=True, slots=True)
class Announcements(GossipData):
    """The flags that routers announce before the range is divided."""

    whole: Range
    #: The flags of each router that had no ring, by its UID.
    flags: Mapping[int, int]

    def merge(self, other: Self) -> Self:
        merged = {uid: flags | self.flags.get(uid, 0) for uid, flags in other.flags.items()}
        return type(self)(self.whole, {**self.flags, **merged})

    def encode(self, now: float) -> bytes:
        entries = (_ENTRY.pack(*entry) for entry in self.flags.items())
        return _RANGE.pack(self.whole.start, self.whole.end) + b"".join(entries)


def decode_announcements(data: bytes) -> Announcements:
    """Decode the announcements of routers without a ring. Raises RemoteProtocolError."""
    try:
        return Announcements(Range(*_RANGE.unpack_from(data)), dict(_ENTRY.iter_unpack(data[_RANGE.size :])))
    except struct.error as error:
        raise RemoteProtocolError("malformed founding message") from error


class Founding(Gossiper):
    """Ensures that hosts that have been connected divide the range only once.

    Does nothing once there is a ring. Call `settle` after each event, before the store is committed.
    """

    def __init__(
        self,
        node: MeshNode,
        allocator: Allocator,
        store: TextStore,
        *,
        setup: IpamInit,
        is_ephemeral: bool,
        list_targets: Callable[[], Sequence[str]],
    ) -> None:
        self._node = node
        self._us = node.local_peer.name
        self._allocator = allocator
        self._store = store
        self._setup = setup
        self._list_targets = list_targets
        flags = _ABSTAINS if setup.is_observer else 0
        if is_ephemeral:
            flags |= _EPHEMERAL
        self._known = Announcements(allocator.ring.whole, {node.local_peer.uid: flags})
        self._stored = store.find_text(_VOTERS_KEY)
        #: The other hosts that count even while they are absent.
        self._voters = {PeerName(int(name)) for name in (self._stored or "").split() if name.isdecimal()}
        self._voters.discard(self._us)
        self._inviters: set[PeerName] = set()
        self._reached: set[PeerName] = set()
        self._seen_changes = self._seen_uid_changes = self._seen_version = -1
        self._has_news = self._has_proposed = self._is_done = False
        self._review_at: float | None = None

    def count_voters(self) -> int:
        """The other hosts that could divide the range without this one.

        A peer that has announced nothing by the time it is reached runs other software or has no allocator.
        It may never vote, so it does not count.
        """
        reached = self._node.frame_routes
        return sum(
            name not in reached if (flags := self._flags_of(name)) is None else not flags & _ABSTAINS
            for name in {*self._voters, *self._inviters, *self._node.map_uids()} - {self._us}
        )

    def assume_met(self, names: Iterable[PeerName]) -> None:
        """Count these members as voters, unless this host has stored its own list.

        Call this before the first `settle`.
        """
        if self._stored is None:
            self._voters = {*names} - {self._us}

    def wait_for_inviters(self, names: Iterable[PeerName]) -> None:
        """Count the inviters of a host without targets, whatever list an earlier launch has stored.

        They are not stored, so that a failed join does not block this host.
        """
        self._inviters = {*names}

    def forget(self, names: Collection[PeerName]) -> None:
        """Stop counting members that have left or were revoked."""
        self._inviters.difference_update(names)
        self._voters.difference_update(names)
        self._save()

    def start_election(self, now: float) -> None:
        """Start to divide the range, as the first request for an address would."""
        allocator = self._allocator
        if (
            allocator.ring.is_empty
            and not allocator.wait.has_lost_data
            and allocator.blocked_reason() is None
        ):
            allocator.begin_election(now)

    def leave(self) -> None:
        if not self._is_done:
            self._announce(_ABSTAINS)
            self.channel.broadcast(self._known)

    def settle(self, now: float) -> None:
        if self._is_done:
            return
        if not self._allocator.ring.is_empty:
            self._finish()
        elif self._seen_changes != self._node.topology_changes:
            self._seen_changes = self._node.topology_changes
            self._follow_topology(now)

    def on_gossip(self, data: bytes, now: float) -> None:
        self.on_broadcast(self._us, data, now)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Announcements | None:
        received = decode_announcements(data)
        if self._is_done or received.whole != self._known.whole:
            return None
        merged = self._known.merge(received)
        if len(merged.flags) > _MAX_ENTRIES:
            current = merged.flags.keys() & self._node.map_uids().values()
            merged = Announcements(merged.whole, {uid: merged.flags[uid] for uid in current})
        if merged != self._known:
            self._known = merged
            self._on_change(now)
        return merged

    def complete_state(self, now: float) -> Announcements | None:
        return self._known if self._allocator.ring.is_empty else None

    def next_wake(self) -> float | None:
        return self._review_at

    def on_wake(self, now: float) -> None:
        if self._review_at is None or now < self._review_at or not self._allocator.ring.is_empty:
            return
        self._review_at = now + _POLL_S if self._node.connections() else None
        before = self._reached
        self._reached = {self._us, *self._node.frame_routes}
        self._remember(self._reached)
        is_founder = not self._node.count_hosts(self._list_targets())
        if self._is_ready():
            self._announce((_READY | _FOUNDER) if is_founder else _READY)
        if self._has_news:
            self._has_news = False
            self.channel.gossip(self._known)
        if not self._has_proposed and self._is_proposer():
            self._has_proposed = True
            self._allocator.exchange.propose(now)
        elif is_founder and self._reached != before and self._allocator.is_electing:
            self._allocator.exchange.propose(now)  # a request arrived while there was no route to a new peer

    def _follow_topology(self, now: float) -> None:
        """Do no more than the change requires: most are connections between other hosts."""
        node = self._node
        if self._seen_uid_changes != node.uid_changes:
            self._on_change(now)
        elif self._seen_version != node.local_peer.version:
            self._remember(node.local_peer.established)
        self._seen_uid_changes = node.uid_changes
        self._seen_version = node.local_peer.version
        self._schedule_review(now)

    def _on_change(self, now: float) -> None:
        self._has_news = True
        self._remember(self._node.local_peer.established)
        self._schedule_review(now)

    def _schedule_review(self, now: float) -> None:
        due = now + _DEBOUNCE_PER_PEER_S * self._node.count_peers()
        self._review_at = min(due, self._review_at or due)

    def _flags_of(self, name: PeerName) -> int | None:
        """Return the flags that a peer has announced; None if it is absent or has announced nothing."""
        uid = self._node.uid_of(name)
        return self._known.flags.get(uid) if uid else None

    def _announce(self, flags: int) -> None:
        merged = self._known.merge(Announcements(self._known.whole, {self._node.local_peer.uid: flags}))
        self._has_news |= merged != self._known
        self._known = merged

    def _remember(self, reached: Iterable[PeerName]) -> None:
        """Store which of the reached peers are voters.

        Only peers with a working connection count, so that a failed join does not block this host.
        """
        for name in reached:
            flags = self._flags_of(name)
            if name == self._us or flags is None:
                continue
            if flags & _ABSTAINS:
                self._voters.discard(name)
            else:
                self._voters.add(name)
        self._save()

    def _save(self) -> None:
        if (text := " ".join(map(str, sorted(self._voters)))) != self._stored:
            self._stored = text
            self._store.save_text(_VOTERS_KEY, text)

    def _is_ready(self) -> bool:
        """Whether all hosts that this one knows of are connected, and have no ring."""
        node = self._node
        hosts = {*self._voters, *node.map_uids()}
        return (
            len(hosts) > 1
            and self._setup.peer_count <= 1
            and not self._allocator.wait.has_lost_data
            and self._allocator.blocked_reason() is None
            and all(name in self._reached and self._flags_of(name) is not None for name in hosts)
            and {*self._list_targets()} <= {*node.direct.texts()}  # otherwise some are unresolved
            and not node.direct.unconnected()
        )

    def _rank_voters(self) -> list[PeerName]:
        """The voters in the mesh: founders first, ephemeral hosts last."""
        ranks = [
            (not flags & _FOUNDER, flags & _EPHEMERAL, name)
            for name in self._node.map_uids()
            if (flags := self._flags_of(name)) is not None and not flags & _ABSTAINS
        ]
        return [name for *_, name in sorted(ranks)]

    def _is_proposer(self) -> bool:
        voters = self._rank_voters()
        are_ready = all((self._flags_of(peer.name) or 0) & _READY for peer in self._node.peers())
        return are_ready and len(voters) > 1 and voters[0] == self._us

    def _finish(self) -> None:
        """End the founding phase, now that there is a ring.

        A second host takes a share of a founder's range, so that the mesh can allocate without either.
        """
        voters = self._rank_voters()
        owners = self._allocator.ring.owners()
        if len(owners) == 1 and voters[:2] == [owners[0], self._us] and owners[0] in self._reached:
            self._allocator.request_share()
        self._is_done = True
        self._review_at = None
        self._voters.clear()
        self._save()
