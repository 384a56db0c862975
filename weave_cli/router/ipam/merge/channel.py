"""Gossip channel `merging`: joins two meshes that divided the range separately, if one is unused. No I/O.

Connections between such meshes are refused, but each attempt shows both sides the other's ring. The unused
side adopts it, and the next attempt succeeds.

What a host does when it sees another ring depends on its state:

    member    reaches an owner of its ring. It broadcasts the sighting.
    leader    is the reachable owner with the lowest name. It starts a vote (vote.py) if its mesh is
              unused and the other ring ranks higher. Otherwise it makes its own ring rank higher.
    orphaned  reaches no owner. If it neither owns nor uses an address, it adopts a higher ring without a
              vote: at once if one of its owners has that ring, otherwise after _ORPHAN_S.
    moved     has adopted a ring within _TRANSITION_S. It ignores the former ring instead of refusing it.

Invariant: a ring is replaced only by one that ranks higher, by level and then by seeds. Two meshes therefore
never swap their rings, which would leave both without owners.

A container that starts before the vote would prevent the merge, so `weave connect` waits for it. Hosts that
have adopted a ring own no addresses until they have fetched their reserves. If the other mesh disappears
before then, they need `weave rmpeer`. See docs/protocol/merging.md.
"""

from __future__ import annotations

import random
from collections.abc import Set
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.connection_failures import MergeObstacle, MeshSide, MeshSides, PeerRejectedError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.founding import TextStore
from weave_cli.router.ipam.merge.messages import (
    MAX_LEVEL,
    Kind,
    Message,
    as_gossip,
    check_complete,
    decode_message,
)
from weave_cli.router.ipam.merge.vote import MergeVote, OtherMesh
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_merge import seed_mismatch
from weave_cli.router.mesh.gossip import Gossiper, Latest
from weave_cli.router.mesh.node import MeshNode

_MAX_MESHES: Final = 16
#: A merge takes up to three attempts to connect, so the first ones do not back off.
_QUICK_REDIALS: Final = 3
#: A host that has just started gets this long to reach the owners of its ring.
_ORPHAN_S: Final = 10.0
#: After an adoption, messages with the former ring may arrive for this long.
_TRANSITION_S: Final = 10.0
_TICK_S: Final = 0.5


@dataclass(slots=True)
class _Contact:
    """The attempts to connect to one other mesh."""

    #: The status of the current attempt.
    status: Message | None = None
    attempts: int = 0


class Merging(Gossiper):
    """Decides which of two meshes gives up its ring. Implements the allocator's MergeGuard.

    Open its channel before the allocator's, so that a new neighbour gets the status before the ring.
    """

    def __init__(self, node: MeshNode, allocator: Allocator, store: TextStore, rng: random.Random) -> None:
        self._node = node
        self._us = node.local_peer.name
        self._allocator = allocator
        self._vote = MergeVote(
            node, allocator, store, rng, get_channel=lambda: self.channel, before_adoption=self._leave_ring
        )
        self._contacts: dict[tuple[PeerName, ...], _Contact] = {}
        #: The hosts that have announced that they have our ring, with their UIDs.
        self._members: dict[PeerName, int] = {}
        self._orphaned_at: float | None = None
        self._announced_use: int | None = None
        #: The seeds of the rings that this host has just given up.
        self._former: set[tuple[PeerName, ...]] = set()
        self._adopted_at = float("-inf")
        self._is_redial_due = False
        self._wake_at = 0.0 if self.is_voting else None

    # Gossip

    def complete_state(self, now: float) -> Latest | None:
        if not self._vote.seeds:
            return None
        if self._allocator.ring.count_used()[self._us]:
            self._vote.raise_level(1)  # so that a new mesh adopts this ring at the first attempt
        node = self._node
        self._members = {name: uid for name, uid in self._members.items() if node.uid_of(name) == uid}
        status = Message(
            kind=Kind.STATUS,
            seeds=self._vote.seeds,
            level=self._vote.level,
            members=frozenset({self._us, *(self._members.keys() & node.frame_routes.keys())}),
            is_offered=not self.is_voting and self._find_leader(frozenset()) is not None,
            obstacle=self._find_obstacle(frozenset()),
        )
        return as_gossip(status)

    def periodic_state(self, neighbour: PeerName, now: float) -> None:
        if self._orphaned_at is not None and self._find_leader(frozenset()) is not None:
            self._orphaned_at = None

    def on_gossip(self, data: bytes, now: float) -> None:
        status = decode_message(data)
        if status.seeds == self._vote.seeds:
            self._vote.raise_level(status.level)
        else:
            self._open_contact(status.seeds).status = status

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> Latest | None:
        message = decode_message(data)
        if message.seeds != self._vote.seeds:
            return None if self._vote.seeds else Latest({message.kind: data})
        if message.kind is Kind.STATUS:
            self._vote.raise_level(message.level)
            if uid := self._node.uid_of(source):
                self._members[source] = uid
        elif message.kind is Kind.SIGHTING and message.ring and self._allocator.ring.is_rival(message.ring):
            self._on_sighting(
                OtherMesh(message.ring, message.level, message.members, message.is_offered), now
            )
        return Latest({message.kind: data})

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        self._vote.on_unicast(source, data, now)
        if self.is_voting:
            self._wake_soon(now)

    # Timers

    def next_wake(self) -> float | None:
        return self._wake_at

    def on_wake(self, now: float) -> None:
        if self._wake_at is None or now < self._wake_at:
            return
        self._vote.tick(now)
        if self._is_redial_due:
            self._is_redial_due = False
            self._node.retry(now)
        if self._former:  # pending requests can continue as soon as there are routes to and from a new owner
            self._allocator.repeat_space_requests(now)
        if now >= self._adopted_at + _TRANSITION_S:
            self._former.clear()
        self._wake_at = now + _TICK_S if self.is_voting or self._former else None

    def _wake_soon(self, now: float) -> None:
        if self._wake_at is None:
            self._wake_at = now + _TICK_S

    def _redial_soon(self, now: float) -> None:
        self._is_redial_due = True
        self._wake_soon(now)

    # MergeGuard

    @property
    def is_voting(self) -> bool:
        return self._vote.is_voting

    @property
    def is_leader_away(self) -> bool:
        """Whether this host waits for the result of a vote whose leader is not in the mesh."""
        leader = self._vote.promised_to
        return leader is not None and not self._node.is_known(leader)

    def abort(self, now: float) -> None:
        self._vote.abort(now)

    def on_rival_ring(self, ring: Ring, sender: PeerName | None, now: float) -> None:
        """Adopt or ignore the ring of another mesh, or else raise PeerRejectedError."""
        if ring.seeds in self._former:
            return
        contact = self._open_contact(check_complete(ring).seeds)
        status = contact.status
        contact.status = None
        if sender and any(link.remote == sender and not link.can_merge for link in self._node.connections()):
            # Such a router never gives up its ring, so it always ranks higher.
            other = OtherMesh(ring, min(self._vote.level + 1, MAX_LEVEL), frozenset({sender}))
            obstacle = MergeObstacle.OLDER_ROUTER
        elif status is not None:
            other = OtherMesh(ring, status.level, status.members, status.is_offered)
            obstacle = status.obstacle
        else:  # the sender got its ring after it connected, and sends its status at the next attempt
            other = OtherMesh(ring, 0, is_offered=False)
            obstacle = MergeObstacle.NONE
        self._on_contact(other, now)
        if ring.seeds == self._vote.seeds:
            return
        contact.attempts += 1
        if contact.attempts <= _QUICK_REDIALS:
            self._redial_soon(now)
        ours = self._allocator.ring
        sides = MeshSides(
            MeshSide(ours.count_used().total(), self._find_obstacle(other.members)),
            MeshSide(ring.count_used().total(), obstacle),
            is_ours_smaller=_measure(ours) < _measure(ring),
        )
        raise PeerRejectedError(replace(seed_mismatch(ours, ring), sides=sides))

    # Decisions

    def _on_contact(self, other: OtherMesh, now: float) -> None:
        """Handle this host's own connection to another mesh."""
        # Even if this host is orphaned: the other one may have missed a commit, and wait for its leader here.
        if not self._vote.has_older_neighbour():
            sighting = Message(kind=Kind.SIGHTING, seeds=self._vote.seeds, **other._asdict())
            self.channel.broadcast(as_gossip(sighting))
        if self._vote.promised_to is None and self._find_leader(other.members) is None:
            self._on_orphaned(other, now)
        else:
            self._orphaned_at = None
            self._on_sighting(other, now)

    def _on_orphaned(self, other: OtherMesh, now: float) -> None:
        """Join like a new host: this one reaches no owner, and they may have given up the ring without it."""
        if self._orphaned_at is None:
            self._orphaned_at = now
        have_moved = not other.members.isdisjoint(self._allocator.peers.other_owners())
        is_due = have_moved or (other.is_offered and now >= self._orphaned_at + _ORPHAN_S)
        if is_due and self._vote.is_outranked(other) and self._vote.is_bystander():
            self._vote.adopt(other, now)
            self._allocator.sender.broadcast_state()  # neighbours with the former ring reconnect, and follow

    def _on_sighting(self, other: OtherMesh, now: float) -> None:
        """Handle any host's connection to another mesh."""
        if self._vote.promised_to in other.members and self._vote.is_outranked(other):
            self._vote.commit(other, (), now)  # this host has missed the result
            return
        used = self._allocator.ring.count_used().get(self._us)
        if used != self._announced_use:  # otherwise the count would wait for the periodic gossip
            self._announced_use = used
            self._allocator.sender.broadcast_state()
        if self._us in other.ring.owners():  # that mesh must not wait for this host's vote
            self._vote.announce()
        if self.is_voting:
            return
        if self._vote.has_older_neighbour():  # the leader may be a Go router too
            self._vote.outrank(other)
        elif self._find_leader(other.members) == self._us:
            if other.is_offered and self._vote.is_outranked(other) and not self._find_obstacle(other.members):
                self._vote.begin(other, now)
                self._wake_soon(now)
            else:
                self._vote.outrank(other)

    def _leave_ring(self, now: float) -> None:
        """Discard the state of the ring that is about to be replaced, and reconnect to the other mesh."""
        self._former.add(self._vote.seeds)
        self._adopted_at = now
        self._members.clear()
        self._orphaned_at = None
        self._announced_use = None
        self._redial_soon(now)

    def _find_leader(self, elsewhere: Set[PeerName]) -> PeerName | None:
        """The reachable owner with the lowest name. elsewhere: hosts that have another ring."""
        owners = {*self._allocator.ring.owners()} - elsewhere
        return min(owners & self._node.frame_routes.keys(), default=None)

    def _find_obstacle(self, elsewhere: Set[PeerName]) -> MergeObstacle:
        """Why a vote would fail, as far as this host knows."""
        used = self._allocator.ring.count_used()
        owners = used.keys() - elsewhere
        if any(used[owner] for owner in owners):
            return MergeObstacle.IN_USE
        if self._vote.has_older_neighbour():
            return MergeObstacle.OLDER_ROUTER
        return MergeObstacle.OWNER_AWAY if owners - self._node.frame_routes.keys() else MergeObstacle.NONE

    def _open_contact(self, seeds: tuple[PeerName, ...]) -> _Contact:
        if seeds not in self._contacts and len(self._contacts) >= _MAX_MESHES:
            del self._contacts[next(iter(self._contacts))]
        return self._contacts.setdefault(seeds, _Contact())


def _measure(ring: Ring) -> tuple[int, int, tuple[PeerName, ...]]:
    """The cost of resetting a mesh. The seeds break ties, so that both meshes get the same advice."""
    used = ring.count_used()
    return used.total(), len(used), ring.seeds
