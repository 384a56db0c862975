"""The allocator's side of the gossip channel `IPallocation`: election, ring updates and space requests.

No I/O: the router passes in the time and commits the journal before it sends any message. The ring says which
peer owns which addresses. Each peer sends its whole copy, and merges those that it receives. Until there is a
ring, the same state message carries the election that first divides the range (docs/protocol/addresses.md).

    state     when                                               action                         next state
    no ring   a request, an observer or founding.py needs one    propose; repeat with backoff
              a proposal arrives                                 vote
              our proposal has a quorum, or seeds are given      divide the range               has ring
              a ring arrives                                     adopt it                       has ring
    has ring  a ring arrives                                     merge it, retry requests
              a peer without a ring asks or proposes             reply with ours
              a peer asks for space                              grant or deny, send our ring

Three parts have a say: `lease` (leases.py) while this host is ephemeral, `merging` (merging.py) when the ring
of another mesh arrives, and `reserves` (reserves.py), which moves free space before it is needed.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import filterfalse
from typing import Final, Self

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.address_pool import AddressPool, Journal, RingChange, SavedState
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.interfaces import LeaseGuard, MergeGuard, ReserveKeeper
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    decode_range,
    decode_reserves,
    decode_state,
    encode_range,
    encode_state,
)
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.space_requests import Donor
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory
from weave_cli.router.mesh.rate_limit import earliest

log = logging.getLogger(__name__)

#: Interval between retries of pending operations.
RETRY_INTERVAL_S: Final = 5.0


class RingPeer(Gossiper):
    """Holds the allocator's state and handles messages and timers. `Allocator` adds the local requests."""

    def __init__(
        self,
        *,
        name: PeerName,
        uid: int,
        nickname: str,
        whole: Range,
        default_subnet: Cidr,
        setup: IpamInit,
        journal: Journal,
        saved: SavedState,
        directory: PeerDirectory,
        rng: random.Random,
        refusal: Callable[[], str | None],
        list_targets: Callable[[], Sequence[str]],
        count_hosts: Callable[[Sequence[str]], int],
        count_voters: Callable[[], int],
        build_parts: Callable[[Self], tuple[LeaseGuard, MergeGuard, ReserveKeeper]],
        to_unix: ToUnix = same_time,
    ) -> None:
        """Restore the allocator's state, or divide the range if seeds are given.

        uid: identifies this run. saved: from an earlier run under the same name. refusal: why this host
        must currently stay out of the mesh, or None. The next three determine the quorum: see `Election`.
        build_parts: creates the three parts, whose constructors may read only our pool and settings.
        """
        self._refusal = refusal
        self._to_unix = to_unix
        self._us = name
        self.default_subnet = default_subnet
        self._directory = directory
        self._nicknames = Nicknames(name, nickname)
        self._election = Election(NodeId(name, uid), setup, list_targets, count_hosts, count_voters)
        self.pool = AddressPool(name, whole, journal, saved)
        self._operations = OperationQueue(self.pool, self, rng)
        self._donor = Donor(self.pool, self)
        self._rng = rng
        self._has_left = False
        self._has_handed_over = False
        #: founding.py then starts no election. The host still votes on the proposals of others.
        self.has_lost_data = False
        self.silent: frozenset[PeerName] = frozenset()
        """The peers that are in the mesh, but do not respond."""
        #: After a loss of data, no reserves are granted until then: containers may still claim addresses.
        self._recovery_ends_at = float("-inf")
        #: The last state sent and its encoding, cached because a broadcast encodes once per neighbour.
        self._encoded: tuple[State, bytes] | None = None
        self._retry_at: float | None = None
        self._peer_deadline: float | None = None
        if setup.seeds and not self.pool.has_ring:
            self.pool.divide(setup.seeds)
        self.lease, self.merging, self.reserves = build_parts(self)

    # State

    @property
    def ring(self) -> Ring:
        return self.pool.ring

    @property
    def is_electing(self) -> bool:
        return self._election.is_running

    @property
    def is_waiting_for_peer(self) -> bool:
        return self._peer_deadline is not None

    def may_allocate(self) -> bool:
        """False while requests must wait for a vote on a merge, or on this host's lease."""
        return not self.merging.is_voting and self.lease.may_allocate()

    def blocked_reason(self) -> str | None:
        """Why allocation is blocked on this host; None if it is not."""
        takeover = self.pool.takeover
        if (refusal := self._refusal()) is not None:
            return refusal
        if takeover is not None:
            owner = self._nicknames.identify(takeover.owner)
            return f"{owner} has taken over addresses of this host: run 'weave rejoin' here"
        return self.lease.refusal()

    def wait_for_peer(self, deadline: float) -> None:
        """Neither start an election nor allocate before a peer has sent its state, or until the deadline.

        For a router that lost data: other peers may own addresses that it considers its own.
        """
        self._peer_deadline = deadline
        self._recovery_ends_at = deadline
        self.has_lost_data = True

    def _end_wait_for_peer(self, now: float) -> None:
        self._peer_deadline = None
        self._refuse_pending_if_blocked()
        self._operations.retry(now)

    # Other peers

    def is_reachable(self, peer: PeerName) -> bool:
        return self._directory.is_known(peer) and peer not in self.silent

    def label(self, peer: PeerName) -> str:
        return self._nicknames.label(peer)

    def name_of(self, peer: PeerName) -> str:
        return self._nicknames.of(peer) or format_peer_name(peer)

    def learn_nicknames(self, nicknames: Mapping[PeerName, str]) -> None:
        """Add missing nicknames: after a restart, or of peers that left before they sent their state."""
        self._nicknames.learn({**nicknames, **self._nicknames.as_dict()})

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        """Drop the nicknames of peers that left the mesh and own nothing."""
        # An outdated ring may lack the peer that has taken over our addresses.
        takeover = self.pool.takeover
        new_owners = [takeover.owner] if takeover else []
        self._nicknames.forget(names, keep=[*self.ring.owners(), *new_owners])

    # Received messages

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        if not data:
            raise RemoteProtocolError("empty IPAM message")
        match data[0]:
            case UnicastKind.SPACE_REQUEST:
                self._on_space_request(decode_range(data[1:]), decode_reserves(data[1:]), source, now)
            case UnicastKind.RING_UPDATE:
                self._handle_state(decode_state(data[1:]), source, now)
                self._on_ring_update(source, now)
            case UnicastKind.SPACE_DENIED:
                part = decode_range(data[1:])
                self._operations.on_denied(part, source)
                self.reserves.on_denied(source, part)
            case kind:
                raise RemoteProtocolError(f"IPAM message of unknown kind {kind}")

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> CurrentState:
        self._handle_state(decode_state(data), source, now)
        return CurrentState(self.encode_state)

    def on_gossip(self, data: bytes, now: float) -> None:
        self._handle_state(decode_state(data), None, now)

    def _handle_state(self, state: State, sender: PeerName | None, now: float) -> None:
        """Apply the ring or the election state in a peer's message. The sender of gossip is not known."""
        self._nicknames.learn(state.nicknames)
        if state.ring is not None:
            self.merge(state.ring, now, state.sender)
        elif self.pool.has_ring:
            if sender is not None and sender != self._us:
                self._unicast(sender, UnicastKind.RING_UPDATE, self.encode_state(now))
        elif state.paxos is not None:
            if self._election.follow(state.paxos):
                self._vote(now)
            self._finish_election(now)
        elif sender is not None and self._election.is_voter:
            self.begin_election(now)
        if self.is_waiting_for_peer:
            self._end_wait_for_peer(now)

    def _on_ring_update(self, source: PeerName, now: float) -> None:
        self._operations.on_ring_update(source, now)
        if self._has_handed_over and self.ring.owned_by(self._us):
            self._hand_over()  # a grant has crossed our handover
        self.reserves.on_ring_update(source)

    def _on_space_request(
        self, wanted: Range, demands: Mapping[Cidr, Demand], requester: PeerName, now: float
    ) -> None:
        """Serve a request for space in `wanted`, or for the reserves of several subnets in `demands`."""
        if requester == UNKNOWN_PEER:
            raise RemoteProtocolError("space request from a peer without a name")
        if not self.pool.has_ring or requester == self._us or self.merging.is_voting:
            return
        # The voters of an ephemeral host must choose each grant, so it treats these like any other request.
        if not demands or self.lease.is_ephemeral:
            self.reserves.wake(now)
            self._operations.claims.release_spare(wanted)
            self._donor.serve(wanted, requester, now, is_for_reserve=bool(demands))
        else:
            self.reserves.on_request(requester, wanted, demands, now)

    # Changes to the ring

    def merge(self, ring: Ring, now: float, sender: PeerName | None = None) -> None:
        """Merge a received ring. Raises RemoteProtocolError."""
        if self.ring.is_rival(ring):
            self.merging.on_rival_ring(ring, sender, now)
            return
        change = self._merge_into_pool(ring, now)
        self.reserves.wake(now)
        if change.updated:
            self._election.end()
            self.lease.wake(now)
            self.peers_forgotten(filterfalse(self._directory.is_known, self._nicknames.as_dict()))
        if change.gained:
            self._operations.on_gained(now)
        elif change.updated:
            self._operations.retry(now)

    def _merge_into_pool(self, ring: Ring, now: float) -> RingChange:
        """The pool rejects a ring that takes addresses in use. That blocks us until a rejoin or a release."""
        was_allocating = self.blocked_reason() is None
        try:
            return self.pool.merge(ring)
        except RemoteProtocolError:
            if self.pool.takeover and self.lease.was_ephemeral:
                return self._rejoin_after_expiry(self.pool.takeover.owner, now)
            raise
        finally:
            if was_allocating and (reason := self.blocked_reason()) is not None:
                log.warning("address allocation is blocked: %s", reason)

    def _rejoin_after_expiry(self, heir: PeerName, now: float) -> RingChange:
        """An ephemeral host expects a takeover: it accepts the ring, and claims its containers' addresses."""
        log.warning("%s has taken over addresses of this host: claiming them", self.label(heir))
        lost = self.pool.accept_takeover()
        self._operations.claims.reclaim(() if self._has_left else lost)
        self._follow_up(now)
        self.lease.listener.on_rejoined()
        return RingChange(updated=True, gained=0)

    def _hand_over(self) -> None:
        if self.pool.has_ring and self.blocked_reason() is None and not self.merging.is_voting:
            heir = self._choose_heir()
            self.pool.hand_over(heir)
            self._has_handed_over = True
            if heir is not None:
                self.broadcast_state()

    def _choose_heir(self) -> PeerName | None:
        return self._nicknames.choose_heir(self.ring.owners(), self._directory.is_known)

    # The election

    def begin_election(self, now: float) -> None:
        """Start an election, or request a ring if this peer is an observer. No-op if already started."""
        if not self._election.is_running and not self.is_waiting_for_peer:
            self.propose(now)

    def propose(self, now: float) -> None:
        """Start the election, or another round of it."""
        self._election.propose()
        self.broadcast_state()
        self._finish_election(now)
        self._follow_up(now)

    def _vote(self, now: float) -> None:
        """Send our vote only to the proposer. Go routers broadcast it, at n² messages per round."""
        proposer, ours = self._election.vote()
        nicknames = {self._us: self._nicknames.of(self._us)}
        vote = encode_state(
            State(now=int(self._to_unix(now)), sender=self._us, nicknames=nicknames, paxos=ours)
        )
        if proposer == self._us or not self._unicast(proposer, UnicastKind.RING_UPDATE, vote):
            self.broadcast_state()

    def _finish_election(self, now: float) -> None:
        names = self._election.decision()
        if names is not None and not self.pool.has_ring:
            self._election.end()
            self.pool.divide(names)
            self.broadcast_state()
            self._operations.on_gained(now)
            self.reserves.wake(now)

    # Sent messages

    def complete_state(self, now: float) -> CurrentState:
        return CurrentState(self.encode_state)

    def encode_state(self, now: float) -> bytes:
        """Encode the ring, or else the election's claims. Observers send neither, which requests a ring."""
        ring = self.ring
        claims = self._election.claims_to_send() if ring.is_empty else None
        state = State(
            now=int(self._to_unix(now)),
            sender=self._us,
            nicknames=self._nicknames.as_dict(),
            paxos=None if claims is None else dict(claims),
            ring=None if ring.is_empty else Ring(ring.whole, ring.entries, ring.seeds),
        )
        if self._encoded is None or self._encoded[0] != state:
            self._encoded = (state, encode_state(state))
        return self._encoded[1]

    def broadcast_state(self) -> None:
        """Broadcast our state: the ring, or else that of the election."""
        self.channel.broadcast(CurrentState(self.encode_state))

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        """Send a space request; False if the owner cannot be reached."""
        return self._unicast(owner, UnicastKind.SPACE_REQUEST, encode_range(wanted))

    def respond(self, requester: PeerName, denied: Iterable[Range], now: float) -> None:
        """End a space request: send the denials, if any, and then our ring."""
        for part in denied:
            self._unicast(requester, UnicastKind.SPACE_DENIED, encode_range(part))
        self._unicast(requester, UnicastKind.RING_UPDATE, self.encode_state(now))

    def _unicast(self, peer: PeerName, kind: UnicastKind, body: bytes) -> bool:
        return self.channel.unicast(peer, bytes((kind,)) + body)

    # Retries

    def next_wake(self) -> float | None:
        recheck_at = self._operations.recheck_at
        return earliest(self._retry_at, recheck_at, self._peer_deadline, self.reserves.next_wake())

    def on_wake(self, now: float) -> None:
        """Retry pending operations, and propose again while there is no ring."""
        if self._peer_deadline is not None and now >= self._peer_deadline:
            log.warning("no other host has connected: allocating addresses from this host's records")
            self._end_wait_for_peer(now)
        if self._operations.recheck_at is not None:
            self._refuse_pending_if_blocked()
            self._operations.recheck(now)
        self.reserves.on_wake(now)
        if self._retry_at is None or now < self._retry_at:
            return
        self._retry_at = None
        needs_ring = self._has_pending_work and not self.pool.has_ring and not self.is_waiting_for_peer
        if needs_ring and self._election.should_propose_again(self._rng):
            self.propose(now)
        self._refuse_pending_if_blocked()
        self._operations.tick(now)
        self._follow_up(now)

    @property
    def _has_pending_work(self) -> bool:
        return self._operations.is_waiting or self._election.is_running

    def _follow_up(self, now: float) -> None:
        """Follow up on operations: retry those that are pending, and replace the addresses that they took."""
        self.reserves.wake(now)
        if self._has_pending_work and self._retry_at is None:
            self._retry_at = now + RETRY_INTERVAL_S

    def _refuse_pending_if_blocked(self) -> None:
        if (reason := self.blocked_reason()) is not None:
            self._operations.refuse_allocations(reason)
