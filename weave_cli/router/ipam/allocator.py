"""The IP address allocator: allocates, claims and releases addresses in this host's share of the range.

No I/O. `AddressPool` holds the addresses and the ring, which says which peer owns which of them.
`OperationQueue` has the pending requests, `RingPeers` knows other peers, and `RingSender` sends to them.
Three more parts have a say: `lease` (leases/) while this host is ephemeral, `merging` (merge/) when the
ring of another mesh arrives, and `reserves` (reserves.py), which moves free space before it is needed.

Seen from one host, each address is in one of four states:

    foreign   Another host owns it. It becomes free here through that host's grant, or through a takeover.
    free      This host owns it, and can allocate it or grant it to another host. Reserves are free addresses.
    in use    It is allocated to an owner, until that releases it. It is never granted.
    spare     It is kept for a stopped container, and released if exactly this address is requested.

What happens to a request for a new address depends on the state of the allocator:

    undivided   There is no ring yet. The request starts the election, and waits.
    ready       It gets a free address, or waits while other hosts are asked for space.
    paused      It waits: for a peer after a loss of data, for a vote on a merge, or for the lease.
    blocked     It is refused: this host is a copy, its ranges were taken over, or its lease has lapsed.
    left        It is cancelled. This state is final.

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

Invariant: an address is free, in use or spare on at most one host that may allocate. This holds because only
the owner of a range gives it away, and because the router commits the journal before it delivers an outcome
or sends a message. Only `weave rmpeer` of a live host or a lost journal can break it; the host is then
blocked as soon as a ring shows the conflict.
"""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Callable, Iterable, Mapping
from itertools import filterfalse
from typing import Final, Self

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RemoteProtocolError, RouterError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.address_pool import AddressPool, RingChange, owner_name
from weave_cli.router.ipam.allocator_view import AllocatorView, list_entries
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.interfaces import LeaseGuard, MergeGuard, ReserveKeeper
from weave_cli.router.ipam.messages import (
    CurrentState,
    State,
    UnicastKind,
    decode_range,
    decode_reserves,
    decode_state,
)
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.operations import Cancelled, Outcome, PendingAllocation, PendingClaim, Refused
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_peers import RingPeers
from weave_cli.router.ipam.ring_sender import RingSender
from weave_cli.router.ipam.space_requests import Donor
from weave_cli.router.mesh.gossip import Gossiper, PeerDirectory
from weave_cli.router.mesh.rate_limit import earliest

log = logging.getLogger(__name__)

#: Interval between retries of pending operations.
_RETRY_INTERVAL_S: Final = 5.0


class Allocator(Gossiper):
    """Allocates, claims and releases addresses for this host's clients, and keeps the ring up to date.

    Each operation with a `request` number produces one outcome in `next_event`, unless it is cancelled.
    """

    def __init__(
        self,
        pool: AddressPool,
        election: Election,
        *,
        nickname: str,
        default_subnet: Cidr,
        directory: PeerDirectory,
        rng: random.Random,
        refusal: Callable[[], str | None],
        build_parts: Callable[[Self], tuple[LeaseGuard, MergeGuard, ReserveKeeper]],
        to_unix: ToUnix = same_time,
    ) -> None:
        """Continue from the pool's saved state, or divide the range if seeds are given.

        refusal: why this host must currently stay out of the mesh, or None.
        build_parts: creates the three parts, whose constructors may read only our pool, peers and settings.
        """
        self.pool = pool
        self.default_subnet = default_subnet
        self._us = pool.us
        self._election = election
        self._rng = rng
        self._refusal = refusal
        self.peers = RingPeers(pool, nickname, directory)
        self.sender = RingSender(pool, election, self.peers.nicknames, lambda: self.channel, to_unix)
        self._operations = OperationQueue(pool, self, rng)
        self._donor = Donor(pool, self)
        self._has_left = False
        self._has_handed_over = False
        #: If set, founding.py starts no election. The host still votes on the proposals of others.
        self.has_lost_data = False
        #: After a loss of data, no reserves are granted until then: containers may still claim addresses.
        self._recovery_ends_at = float("-inf")
        self._retry_at: float | None = None
        self._peer_deadline: float | None = None
        self._awaits_owner = False
        if election.seeds and not pool.has_ring:
            pool.divide(election.seeds)
        self.lease, self.merging, self.reserves = build_parts(self)

    # Requests of clients

    def allocate(self, pending: PendingAllocation, now: float) -> None:
        """Allocate an address in the subnet: the one that the owner already has, or a free one."""
        existing = self.pool.allocations.find(pending.ident, pending.subnet.network)
        if self._admit(pending.request, needs_address=not (existing and self.may_allocate())):
            self._operations.allocate(pending, now)
            self._follow_up(now)

    def claim(self, claim: PendingClaim, now: float) -> None:
        """Allocate this address to an owner."""
        assert claim.request is not None
        needs_address = self.owner_of(claim.cidr.address) is None
        if not self.may_allocate():
            # Even an address that is recorded here may have been given away.
            is_new = claim.starts_use or (needs_address and not claim.is_in_use)
            needs_address = is_new and claim.cidr.address in self.pool.whole
        if self._admit(claim.request, needs_address=needs_address):
            self._operations.claims.add(claim, now)
            self._follow_up(now)

    def wait_for_ring(self, request: int, now: float) -> None:
        """Start an operation that succeeds once the range is divided."""
        if self._admit(request, needs_address=False):
            self._operations.wait_for_ring(request, now)
            self._follow_up(now)

    def _admit(self, request: int, *, needs_address: bool) -> bool:
        """End a request and return False if this host has left, or is blocked and would have to allocate."""
        if self._has_left:
            self._operations.outcomes.append(Cancelled(request))
            return False
        reason = self.blocked_reason() if needs_address else None
        if reason is not None:
            self._operations.outcomes.append(Refused(request, reason))
        return reason is None

    def next_event(self) -> Outcome | None:
        outcomes = self._operations.outcomes
        return outcomes.popleft() if outcomes else None

    def cancel(self, request: int) -> None:
        """Drop the request of a caller that has disconnected."""
        self._operations.cancel(request)

    def drop_claim(self, ident: str, address: int) -> None:
        """Undo a claim, granted or pending, without offering the address to pending requests."""
        self._operations.claims.drop(lambda claim: claim.ident == ident and claim.cidr.address == address)
        self.pool.release_address(ident, address)

    def free(self, ident: str, address: int, now: float) -> None:
        """Release one address; raises RouterError if it is not the owner's."""
        if not self.pool.release_address(owner_name(ident, address), address):
            raise RouterError(
                f"Unable to free: Free: address {format_address(address)} not found for {ident}"
            )
        self._refuse_pending_if_blocked()
        self._operations.retry(now)

    def delete(self, ident: str, now: float, *, reuse_last: bool = False) -> None:
        """Release all addresses of an owner; raises RouterError if it has none.

        reuse_last: allocate all other free addresses first.
        """
        cidrs = self.pool.allocations.cidrs_of(ident)
        if not cidrs:
            raise RouterError(f"Delete: no addresses for {ident}")
        for cidr in cidrs:
            self.pool.release(ident, cidr, reuse_last=reuse_last)
        self._refuse_pending_if_blocked()
        self._operations.retry(now)

    def set_network_parts(
        self, parts: Iterable[Range], now: float, ip_ranges: Mapping[Cidr, Cidr] | None = None
    ) -> None:
        """Keep these parts of the range for requests in their subnets, while other addresses are free.

        ip_ranges: where in a part the automatic addresses and the reserves come from, if not from all of it.
        """
        self.pool.set_ip_ranges(ip_ranges or {})
        self.pool.network_parts = tuple(sorted(parts))
        self.reserves.networks_changed(now)

    # Leaving the mesh, and removing other peers

    def leave(self, now: float) -> None:
        """Hand over all our ranges to another peer and stop allocating.

        Nothing is handed over after a takeover, or if this host is a copy: the ranges belong to others.
        The same applies while a vote on a merge is open, because the heir may not be bound by it.
        """
        self._has_left = True
        self._operations.cancel_all()
        self.merging.abort(now)
        self._election.end()
        if self.lease.is_ephemeral:
            self.lease.leave(now)
        else:
            self._hand_over()

    def _hand_over(self) -> None:
        if self.pool.has_ring and self.blocked_reason() is None and not self.merging.is_voting:
            heir = self.peers.choose_heir()
            self.pool.hand_over(heir)
            self._has_handed_over = True
            if heir is not None:
                self.sender.broadcast_state()

    def take_over(self, name_or_nickname: str, now: float, *, find_refusal: Callable[[PeerName], str]) -> int:
        """Take over a dead peer's ranges. Returns the number of addresses gained; 0 for this or no peer.

        Raises RouterError if the peer is in the mesh: its addresses may be in use, and a Go router that
        loses unused ranges this way crashes (docs/protocol/addresses.md#merging-rings). Also raises if the
        peer is running but cannot connect; find_refusal returns the reason, or an empty string.

        The ranges of an ephemeral peer are gained later, when its voters have agreed.
        """
        peer = self.peers.find_to_remove(name_or_nickname)
        if peer is None or peer == self._us or self._has_left:
            return 0
        if self.peers.is_known(peer) and self.ring.owned_by(peer):
            raise RouterError(
                f"{self.peers.label(peer)} is in the mesh, and its addresses may be in use: "
                "reset or stop it first, and wait until 'weave status peers' no longer lists it"
            )
        if refusal := find_refusal(peer):
            raise RouterError(
                f"the addresses of {self.peers.label(peer)} may be in use: a router runs at its address,"
                f" but cannot connect: {refusal}"
            )
        if self.lease.remove(peer, now):
            return 0
        gained = self.pool.take_over(peer)
        if gained:
            self.sender.broadcast_state()
            self._operations.on_gained(now)
        return gained

    def rejoin(self, now: float) -> bool:
        """Accept that other peers took over our addresses; False if there was no takeover."""
        if self.pool.takeover is None:
            return False
        self.pool.accept_takeover()
        self._operations.retry(now)
        return True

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
            owner = self.peers.nicknames.identify(takeover.owner)
            return f"{owner} has taken over addresses of this host: run 'weave rejoin' here"
        return self.lease.refusal()

    def lookup(self, ident: str, subnet: Cidr) -> list[Cidr]:
        return self.pool.allocations.find(ident, subnet.usable)

    def owned(self) -> dict[str, list[Cidr]]:
        return self.pool.allocations.all()

    def owner_of(self, address: int) -> str | None:
        return self.pool.allocations.owner_of(address)

    def cidrs_of(self, ident: str) -> list[Cidr]:
        return self.pool.allocations.cidrs_of(ident)

    def list_pending_claims(self) -> list[PendingClaim]:
        return list(self._operations.claims.pending)

    def count_owned(self) -> int:
        return sum(part.size for part in self.ring.owned_by(self._us))

    def list_unreachable_owners(self, subnet: Cidr) -> list[str]:
        """The hosts that a request in this subnet waits for; none if it waits for another reason."""
        return self.peers.list_unreachable_owners(subnet) if self.may_move_space() else []

    def view(self) -> AllocatorView:
        """A snapshot of the state for reports."""
        pool = self.pool
        election = self._election
        return AllocatorView(
            whole=pool.whole,
            default_subnet=self.default_subnet,
            active=sum(address in pool.whole for address in pool.allocations.addresses()),
            entries=list_entries(pool.ring, self.peers),
            is_electing=election.is_running,
            is_voter=election.is_voter,
            is_waiting_for_peer=self.is_waiting_for_peer,
            quorum=election.quorum,
            known_nodes=election.known_nodes,
            pending_claims=tuple(self._operations.claims.pending),
            pending_allocations=tuple(self._operations.allocations),
        )

    # The channel

    def complete_state(self, now: float) -> CurrentState:
        return CurrentState(self.sender.encode_state)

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
        return CurrentState(self.sender.encode_state)

    def on_gossip(self, data: bytes, now: float) -> None:
        self._handle_state(decode_state(data), None, now)

    def _handle_state(self, state: State, source: PeerName | None, now: float) -> None:
        """Apply the ring or the election state in a peer's message. The source of gossip is not known."""
        self.peers.nicknames.learn(state.nicknames)
        if state.ring is not None:
            self.merge(state.ring, now, state.sender)
        elif self.pool.has_ring:
            if source is not None and source != self._us:
                self.sender.send_state(source, now)
        elif state.paxos is not None:
            if self._election.follow(state.paxos):
                self.sender.send_vote(now)
            self._finish_election(now)
        elif source is not None and self._election.is_voter:
            self.begin_election(now)
        if self.is_waiting_for_peer and (not self._awaits_owner or self._is_informed(state)):
            self._end_wait_for_peer(now)

    def _is_informed(self, state: State) -> bool:
        """Whether a message has the ring of another owner, or of a neighbour that reaches one."""
        owners = self.peers.other_owners()
        return state.ring is not None and (state.sender in owners or any(map(self.peers.is_known, owners)))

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
        if not self.pool.has_ring or requester == self._us or self.merging.is_voting or self._awaits_owner:
            return
        # The voters of an ephemeral host must choose each grant, so it treats these like any other request.
        if not demands or self.lease.is_ephemeral:
            self.reserves.wake(now)
            self._operations.claims.release_spare(wanted)
            self._donor.serve(wanted, requester, now, is_for_reserve=bool(demands))
        else:
            self.reserves.on_request(requester, wanted, demands, now)

    # Received rings

    def merge(self, ring: Ring, now: float, source: PeerName | None = None) -> None:
        """Merge a received ring. Raises RemoteProtocolError."""
        if self.ring.is_rival(ring):
            self.merging.on_rival_ring(ring, source, now)
            return
        change = self._merge_into_pool(ring, now)
        self.reserves.wake(now)
        if change.updated:
            self._election.end()
            self.lease.wake(now)
            self.peers.forget(filterfalse(self.peers.is_known, self.peers.nicknames.as_dict()))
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
        log.warning("%s has taken over addresses of this host: claiming them", self.peers.label(heir))
        lost = self.pool.accept_takeover()
        self._operations.claims.reclaim(() if self._has_left else lost)
        self._follow_up(now)
        self.lease.listener.on_rejoined()
        return RingChange(updated=True, gained=0)

    # The election

    def begin_election(self, now: float) -> None:
        """Start an election, or request a ring if this peer is an observer. No-op if already started."""
        if not self._election.is_running and not self.is_waiting_for_peer:
            self.propose(now)

    def propose(self, now: float) -> None:
        """Start the election, or another round of it."""
        self._election.propose()
        self.sender.broadcast_state()
        self._finish_election(now)
        self._follow_up(now)

    def _finish_election(self, now: float) -> None:
        names = self._election.decision()
        if names is not None and not self.pool.has_ring:
            self._election.end()
            self.pool.divide(names)
            self.sender.broadcast_state()
            self._operations.on_gained(now)
            self.reserves.wake(now)

    # Waits and retries

    def wait_for_peer(self, deadline: float) -> None:
        """Neither start an election nor allocate before a peer has sent its state, or until the deadline.

        For a router that lost data: other peers may own addresses that it considers its own.
        """
        self._peer_deadline = math.inf if self._awaits_owner else deadline
        self._recovery_ends_at = deadline
        self.has_lost_data = True

    def wait_for_owner(self) -> None:
        """Neither allocate nor grant before another owner has sent its ring, or all others were removed.

        For a ring from a backup. A host that has joined since then may know only what we have told it.
        """
        self._awaits_owner = True
        self.wait_for_peer(math.inf)

    def end_wait_if_alone(self, now: float) -> None:
        if self._awaits_owner and not self.peers.other_owners():
            self._end_wait_for_peer(now)

    def _end_wait_for_peer(self, now: float) -> None:
        self._peer_deadline = None
        self._awaits_owner = False
        self._refuse_pending_if_blocked()
        self._operations.retry(now)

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
            self._retry_at = now + _RETRY_INTERVAL_S

    def _refuse_pending_if_blocked(self) -> None:
        if (reason := self.blocked_reason()) is not None:
            self._operations.refuse_allocations(reason)

    # For leases/

    def plan_grants(self, requests: Iterable[tuple[PeerName, Range]], jump: int, now: float) -> Ring | None:
        """The change to the ring that serves these space requests. Those that it cannot serve are denied."""
        if self.merging.is_voting:
            return None
        change, denied = self.pool.plan_donations(requests, jump)
        for requester, wanted in denied:
            if not self.pool.has_free(wanted):  # otherwise it asks again, and the new owner decides
                self.sender.respond(requester, [wanted], now)
        return change

    def plan_handover(self, jump: int) -> Ring | None:
        heir = self.peers.choose_heir()
        if heir is None or self.merging.is_voting:
            return None
        return self.ring.plan_transfer(self._us, heir, jump)

    def resume(self, now: float) -> None:
        """Retry the requests that waited for the voters."""
        self._operations.retry(now)
        self.reserves.wake(now)

    def request_share(self) -> None:
        """Ask for space although no address is needed."""
        donors = self.ring.donors_for(self.pool.whole, self._us)
        reachable = [donor for donor in donors if self.peers.is_known(donor)]
        if reachable and not self._has_left:
            (donor,) = self._rng.choices(reachable, [donors[donor] for donor in reachable])
            if self.sender.ask_for_space(donor, self.pool.whole):
                self.reserves.expect_share(donor)

    # For reserves.py

    def may_move_space(self) -> bool:
        """Whether the allocator is ready, so that it may request or grant space that is not needed yet."""
        is_paused = self.is_waiting_for_peer or not self.may_allocate()
        return not is_paused and not self._has_left and self.blocked_reason() is None

    def may_grant_reserves(self, now: float) -> bool:
        return self.may_move_space() and not self.lease.is_ephemeral and now >= self._recovery_ends_at

    # For merge/

    def is_unused(self) -> bool:
        """Whether it is certain that no address of the range is in use here, or being given to a peer."""
        unrecorded = (claim.cidr.address for claim in self.list_pending_claims() if claim.is_in_use)
        addresses = (*self.pool.allocations.addresses(), *unrecorded)
        return not (
            any(address in self.pool.whole for address in addresses)
            or self.is_waiting_for_peer
            or (self.count_owned() and not self.lease.may_allocate())
        )

    def repeat_space_requests(self, now: float) -> None:
        self._operations.on_gained(now)

    def replace_ring(self, ring: Ring, now: float) -> None:
        """Adopt the ring of another mesh. Addresses that were reported in use during the vote are claimed."""
        self._operations.claims.reclaim(self.pool.replace_ring(ring))
        self.lease.ring_replaced(now)
        self._operations.on_gained(now)
        self._follow_up(now)
