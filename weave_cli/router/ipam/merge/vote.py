"""The two-phase commit in which the owners of an unused ring replace it with that of another mesh. No I/O.

`Merging` decides when to vote, and passes messages and timer ticks on. A host is in one of three states:

    idle      allocates and grants addresses as usual.
              -> leading   `begin`
              -> promised  PREPARE, if it uses no address and has no older neighbour; otherwise it refuses
    leading   has sent PREPARE to every owner. Not stored, so a restart aborts the vote.
              -> idle, with the other ring  every owner has promised; it sends COMMIT
              -> idle, with its own ring    REFUSE, the deadline or `abort`; it sends ABORT
    promised  repeats PROMISE until it learns the result. Stored, and without a deadline, because the leader
              may have committed.
              -> idle, with the other ring  COMMIT, or the leader is seen in the other mesh
              -> idle, with its own ring    ABORT, or the leader was reset or removed

An idle host follows a COMMIT only if it neither owns nor uses an address.

Invariant: once an owner has given up a ring, no host uses an address from it. Only idle hosts allocate or
grant. Each PROMISE carries the sender's ring, so the leader also asks the owners that earlier grants created.

See docs/protocol/merging.md#the-vote.
"""

from __future__ import annotations

import json
import logging
import random
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.founding import TextStore
from weave_cli.router.ipam.merge.messages import (
    MAX_LEVEL,
    Kind,
    Message,
    as_gossip,
    decode_message,
    encode_message,
)
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import Channel
from weave_cli.router.mesh.node import MeshNode

log = logging.getLogger(__name__)

_KEY: Final = "merging"
#: Address requests wait during a vote, and the plugin's time limit is a little longer.
_VOTE_S: Final = 5.0


class OtherMesh(NamedTuple):
    """A mesh that has divided the same range separately. The fields are those of `Message`."""

    ring: Ring
    level: int
    members: frozenset[PeerName] = frozenset()
    is_offered: bool = True


class _Promise(NamedTuple):
    leader: PeerName
    round: int


@dataclass(slots=True)
class _Round:
    """A vote that this host leads. It is not stored, so a restart aborts it."""

    number: int
    other: OtherMesh
    deadline: float
    asked: set[PeerName] = field(default_factory=set)
    promised: set[PeerName] = field(default_factory=set)


class MergeVote:
    """Leads and takes part in votes, and stores the ring's level.

    before_adoption: called with the time, just before the allocator's ring is replaced.
    """

    def __init__(
        self,
        node: MeshNode,
        allocator: Allocator,
        store: TextStore,
        rng: random.Random,
        *,
        get_channel: Callable[[], Channel],
        before_adoption: Callable[[float], None],
    ) -> None:
        self._node = node
        self._allocator = allocator
        self._store = store
        self._rng = rng
        self._get_channel = get_channel
        self._before_adoption = before_adoption
        self.level = 0
        self._promise: _Promise | None = None
        self._round: _Round | None = None
        with suppress(ValueError, TypeError, KeyError):
            saved = json.loads(store.find_text(_KEY) or "")
            if tuple(saved["seeds"]) == self.seeds:
                self.level = int(saved["level"])
                self._promise = _Promise(*saved["promise"]) if saved["promise"] else None

    @property
    def promised_to(self) -> PeerName | None:
        """The leader whose result this host waits for."""
        return self._promise.leader if self._promise else None

    @property
    def is_voting(self) -> bool:
        return self._promise is not None or self._round is not None

    def abort(self, now: float) -> None:
        """End the vote that this host leads, if any, and let the other mesh give up its ring instead."""
        if (current := self._round) is not None:
            self._round = None
            self._send(current.asked, Kind.ABORT, current.number)
            self.outrank(current.other)
            self._allocator.resume(now)

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        message = decode_message(data)
        ring = message.ring
        current = self._round
        if self.seeds and message.seeds != self.seeds:
            return
        if message.kind is Kind.COMMIT:
            if ring and self._allocator.ring.is_rival(ring) and (self._promise or self.is_bystander()):
                self.commit(OtherMesh(ring, message.level), (), now)
            return
        if ring is not None:  # it has all of the sender's grants, so no owner is overlooked
            self._allocator.exchange.merge(ring, now)
        if message.seeds != self.seeds:
            return
        self.raise_level(message.level)
        match message.kind:
            case Kind.PREPARE:
                self._vote(_Promise(source, message.round), now)
            case Kind.PROMISE if current and current.number == message.round:
                current.promised.add(source)
                self._advance(current, now)
            case Kind.PROMISE:
                self._send([source], Kind.ABORT, message.round)
            case Kind.REFUSE if current and current.number == message.round:
                log.info("%s keeps this mesh's division of the range", self._allocator.peers.label(source))
                self.abort(now)
            case Kind.ABORT if self._promise == (source, message.round):
                self._release(now)

    # Timers

    def tick(self, now: float) -> None:
        """Enforce the deadline, or repeat the promise."""
        if self._round and now >= self._round.deadline:
            self.abort(now)
        if self._promise and self._promise.leader in self._allocator.peers.other_owners():
            self._send([self._promise.leader], Kind.PROMISE, self._promise.round)
        elif self._promise:  # the leader was reset or removed
            self._release(now)

    # Ranks

    @property
    def seeds(self) -> tuple[PeerName, ...]:
        return self._allocator.ring.seeds

    def is_outranked(self, other: OtherMesh) -> bool:
        """Rings are replaced only by higher-ranking ones, so two meshes cannot swap theirs."""
        return (other.level, other.ring.seeds) > (self.level, self.seeds)

    def outrank(self, other: OtherMesh) -> None:
        """Keep our ring, and let the other mesh vote at the next attempt to connect."""
        if self.is_outranked(other):
            self.raise_level(min(other.level + 1, MAX_LEVEL))
        self.announce()

    def raise_level(self, level: int) -> None:
        if level > self.level and self._promise is None:  # the leader relies on the promised level
            self.level = level
            self._save()

    def announce(self) -> None:
        self._get_channel().broadcast(
            as_gossip(Message(kind=Kind.STATUS, seeds=self.seeds, level=self.level))
        )

    # The vote

    def has_older_neighbour(self) -> bool:
        """Whether a router in this mesh would be left behind with the old ring."""
        return any(link.established and not link.can_merge for link in self._node.connections())

    def is_bystander(self) -> bool:
        """Whether this host neither owns nor uses any address of the range."""
        return not self._allocator.count_owned() and self._allocator.is_unused()

    def begin(self, other: OtherMesh, now: float) -> None:
        self._round = _Round(self._rng.getrandbits(63), other, now + _VOTE_S)
        self._advance(self._round, now)

    def _advance(self, current: _Round, now: float) -> None:
        missing = self._allocator.peers.other_owners() - current.other.members - current.promised
        if not (self._allocator.is_unused() and self.is_outranked(current.other)):
            self.abort(now)
        elif missing:
            self._send(missing - current.asked, Kind.PREPARE, current.number)
            current.asked |= missing
        else:
            self.commit(current.other, self._node.frame_routes, now)

    def _vote(self, promise: _Promise, now: float) -> None:
        if not self.is_voting and self._allocator.is_unused() and not self.has_older_neighbour():
            self._promise = promise
            self._save()
        self._send([promise.leader], Kind.PROMISE if self._promise == promise else Kind.REFUSE, promise.round)

    def _release(self, now: float) -> None:
        self._promise = None
        self._save()
        self._allocator.resume(now)

    def commit(self, other: OtherMesh, recipients: Iterable[PeerName], now: float) -> None:
        """Adopt the ring. Each neighbour gets the result before that ring, so it stays connected."""
        data = encode_message(Message(kind=Kind.COMMIT, seeds=self.seeds, level=other.level, ring=other.ring))
        for name in sorted({*recipients, *self._node.local_peer.linked}):
            self._get_channel().unicast(name, data)
        self.adopt(other, now)

    def adopt(self, other: OtherMesh, now: float) -> None:
        log.info("no address is in use here: adopting another mesh's division of the range")
        self._before_adoption(now)
        self.level = other.level
        self._promise = None
        self._round = None
        self._allocator.replace_ring(other.ring, now)
        self._save()

    def _send(self, recipients: Iterable[PeerName], kind: Kind, number: int) -> None:
        ring = None if kind is Kind.ABORT else self._allocator.ring
        message = Message(kind=kind, seeds=self.seeds, level=self.level, round=number, ring=ring)
        for name in sorted(recipients):
            self._get_channel().unicast(name, encode_message(message))

    def _save(self) -> None:
        saved = {"seeds": self.seeds, "level": self.level, "promise": self._promise}
        self._store.save_text(_KEY, json.dumps(saved))
