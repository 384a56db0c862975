"""Handles the messages of other allocators: rings, the election, and requests for space. No I/O.

Each peer sends its whole copy of the ring, and merges those that it receives. Until there is a ring, the same
message carries the election that first divides the range (docs/protocol/addresses.md).

    state     when                                               action                         next state
    no ring   a request, an observer or founding.py needs one    propose; repeat with backoff
              a proposal arrives                                 vote
              our proposal has a quorum, or seeds are given      divide the range               has ring
              a ring arrives                                     adopt it                       has ring
    has ring  a ring arrives                                     merge it, retry requests
              a peer without a ring asks or proposes             reply with ours
              a peer asks for space                              grant or deny, send our ring
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from itertools import filterfalse

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import RingChange
from weave_cli.router.ipam.departures import Departures
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.interfaces import Coordinator
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    decode_range,
    decode_reserves,
    decode_state,
)
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.operations import Cause
from weave_cli.router.ipam.peer_wait import PeerWait
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.space_requests import Donor
from weave_cli.router.mesh.gossip import Gossiper

log = logging.getLogger(__name__)


class RingExchange(Gossiper):
    """The receiving side of the channel `IPallocation`."""

    def __init__(
        self,
        allocator: Coordinator,
        operations: OperationQueue,
        election: Election,
        departures: Departures,
        wait: PeerWait,
    ) -> None:
        self._allocator = allocator
        self._pool = allocator.pool
        self._peers = allocator.peers
        self._sender = allocator.sender
        self._operations = operations
        self._election = election
        self._departures = departures
        self._wait = wait
        self._donor = Donor(allocator.pool, allocator)

    # Messages

    def complete_state(self, now: float) -> CurrentState:
        return CurrentState(self._sender.encode_state)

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
                self._allocator.reserves.on_denied(source, part)
            case kind:
                raise RemoteProtocolError(f"IPAM message of unknown kind {kind}")

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> CurrentState:
        self._handle_state(decode_state(data), source, now)
        return CurrentState(self._sender.encode_state)

    def on_gossip(self, data: bytes, now: float) -> None:
        self._handle_state(decode_state(data), None, now)

    def _handle_state(self, state: State, source: PeerName | None, now: float) -> None:
        """Apply the ring or the election state in a peer's message. The source of gossip is not known."""
        self._peers.nicknames.learn(state.nicknames)
        if state.ring is not None:
            self.merge(state.ring, now, state.sender)
        elif self._pool.has_ring:
            if source is not None and source != self._pool.us:
                self._sender.send_state(source, now)
        elif state.paxos is not None:
            if self._election.follow(state.paxos):
                self._sender.send_vote(now)
            self._finish_election(now)
        elif source is not None and self._election.is_voter:
            self.begin_election(now)
        if self._wait.is_ended_by(state):
            self._wait.end()
            self._operations.retry(now)

    def _on_ring_update(self, source: PeerName, now: float) -> None:
        self._operations.claims.on_ring_update(source)
        self._operations.retry(now)  # if the last donor has denied, the last resort follows
        self._departures.on_ring_update()
        self._allocator.reserves.on_ring_update(source)

    def _on_space_request(
        self, wanted: Range, demands: Mapping[Cidr, Demand], requester: PeerName, now: float
    ) -> None:
        """Serve a request for space in `wanted`, or for the reserves of several subnets in `demands`."""
        if requester == UNKNOWN_PEER:
            raise RemoteProtocolError("space request from a peer without a name")
        if (
            not self._pool.has_ring
            or requester == self._pool.us
            or self._allocator.merging.is_voting
            or self._wait.needs_owner
        ):
            return
        # The voters of an ephemeral host must choose each grant, so it treats these like any other request.
        if not demands or self._allocator.lease.is_ephemeral:
            self._allocator.reserves.wake(now)
            self._operations.claims.release_spare(wanted)
            self._donor.serve(wanted, requester, now, is_for_reserve=bool(demands))
        else:
            self._allocator.reserves.on_request(requester, wanted, demands, now)

    # Received rings

    def merge(self, ring: Ring, now: float, source: PeerName | None = None) -> None:
        """Merge a received ring. Raises RemoteProtocolError."""
        if self._pool.ring.is_rival(ring):
            self._allocator.merging.on_rival_ring(ring, source, now)
            return
        change = self._merge_into_pool(ring, now)
        self._allocator.reserves.wake(now)
        if change.updated:
            self._election.end()
            self._allocator.lease.wake(now)
            self._peers.forget(filterfalse(self._peers.is_known, self._peers.nicknames.as_dict()))
        if change.gained:
            self._operations.retry(now, Cause.GAIN)
        elif change.updated:
            self._operations.retry(now)

    def _merge_into_pool(self, ring: Ring, now: float) -> RingChange:
        """The pool rejects a ring that takes addresses in use. That blocks us until a rejoin or a release."""
        was_allocating = self._allocator.blocked_reason() is None
        try:
            return self._pool.merge(ring)
        except RemoteProtocolError:
            if self._pool.takeover and self._allocator.lease.was_ephemeral:
                return self._rejoin_after_expiry(self._pool.takeover.owner, now)
            raise
        finally:
            if was_allocating and (reason := self._allocator.blocked_reason()) is not None:
                log.warning("address allocation is blocked: %s", reason)

    def _rejoin_after_expiry(self, heir: PeerName, now: float) -> RingChange:
        """An ephemeral host expects a takeover: it accepts the ring, and claims its containers' addresses."""
        log.warning("%s has taken over addresses of this host: claiming them", self._peers.label(heir))
        lost = self._pool.accept_takeover()
        self._operations.claims.reclaim(() if self._departures.has_left else lost)
        self._allocator.follow_up(now)
        self._allocator.lease.listener.on_rejoined()
        return RingChange(updated=True, gained=0)

    # The election

    def begin_election(self, now: float) -> None:
        """Start an election, or request a ring if this peer is an observer. No-op if already started."""
        if not self._election.is_running and not self._allocator.is_waiting_for_peer:
            self.propose(now)

    def propose(self, now: float) -> None:
        """Start the election, or another round of it."""
        self._election.propose()
        self._sender.broadcast_state()
        self._finish_election(now)
        self._allocator.follow_up(now)

    def _finish_election(self, now: float) -> None:
        names = self._election.decision()
        if names is not None and not self._pool.has_ring:
            self._election.end()
            self._pool.divide(names)
            self._sender.broadcast_state()
            self._operations.retry(now, Cause.GAIN)
            self._allocator.reserves.wake(now)
