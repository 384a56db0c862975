"""The IP address allocator: allocates, claims and releases addresses in this host's share of the range.

No I/O. `AddressPool` holds the addresses and the ring, which says which peer owns which of them.
`OperationQueue` has the pending requests, `RingPeers` knows other peers, `RingSender` sends to them, and
`RingExchange` handles their messages. `Departures` passes on the ranges of a host that leaves.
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

Invariant: an address is free, in use or spare on at most one host that may allocate. This holds because only
the owner of a range gives it away, and because the router commits the journal before it delivers an outcome
or sends a message. Only `weave rmpeer` of a live host or a lost journal can break it; the host is then
blocked as soon as a ring shows the conflict.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterable, Mapping
from typing import Final, Self

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.address_pool import AddressPool, owner_name
from weave_cli.router.ipam.allocator_view import AllocatorView, list_entries
from weave_cli.router.ipam.departures import Departures
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.interfaces import LeaseGuard, MergeGuard, ReserveKeeper
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.operations import (
    Cancelled,
    Cause,
    Outcome,
    PendingAllocation,
    PendingClaim,
    Refused,
)
from weave_cli.router.ipam.peer_wait import PeerWait
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_exchange import RingExchange
from weave_cli.router.ipam.ring_peers import RingPeers
from weave_cli.router.ipam.ring_sender import RingSender
from weave_cli.router.mesh.gossip import PeerDirectory
from weave_cli.router.mesh.rate_limit import earliest

log = logging.getLogger(__name__)

#: After this time, proposals and space requests are repeated.
_TIMEOUT_S: Final = 5.0


class Allocator:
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
        self.sender = RingSender(pool, election, self.peers.nicknames, lambda: self.exchange.channel, to_unix)
        self._operations = OperationQueue(pool, self, rng)
        self.wait = PeerWait(self.peers)
        self.departures = Departures(self, self._operations, election)
        self.exchange: RingExchange = RingExchange(
            self, self._operations, election, self.departures, self.wait
        )
        self._timeout_at: float | None = None
        if election.seeds and not pool.has_ring:
            pool.divide(election.seeds)
        self.lease, self.merging, self.reserves = build_parts(self)

    # Requests of clients

    def allocate(self, pending: PendingAllocation, now: float) -> None:
        """Allocate an address in the subnet: the one that the owner already has, or a free one."""
        existing = self.pool.allocations.find(pending.ident, pending.subnet.network)
        if self._admit(pending.request, needs_address=not (existing and self.may_allocate())):
            self._operations.allocations.add(pending, now)
            self.follow_up(now)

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
            self.follow_up(now)

    def wait_for_ring(self, request: int, now: float) -> None:
        """Start an operation that succeeds once the range is divided."""
        if self._admit(request, needs_address=False):
            self._operations.wait_for_ring(request, now)
            self.follow_up(now)

    def _admit(self, request: int, *, needs_address: bool) -> bool:
        """End a request and return False if this host has left, or is blocked and would have to allocate."""
        if self.departures.has_left:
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
        return self.wait.deadline is not None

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
            pending_allocations=tuple(self._operations.allocations.pending),
        )

    # Waits and retries

    def begin_election(self, now: float) -> None:
        self.exchange.begin_election(now)

    def end_wait_if_alone(self, now: float) -> None:
        if self.wait.needs_owner and not self.peers.other_owners():
            self.wait.end()
            self._operations.retry(now)

    def next_wake(self) -> float | None:
        recheck_at = self._operations.allocations.retry_at
        return earliest(self._timeout_at, recheck_at, self.wait.deadline, self.reserves.next_wake())

    def on_wake(self, now: float) -> None:
        """Retry pending operations, and propose again while there is no ring."""
        if self.wait.deadline is not None and now >= self.wait.deadline:
            log.warning("no other host has connected: allocating addresses from this host's records")
            self.wait.end()
        self._operations.retry(now)
        self.reserves.on_wake(now)
        if self._timeout_at is None or now < self._timeout_at:
            return
        self._timeout_at = None
        needs_ring = self._has_pending_work and not self.pool.has_ring and not self.is_waiting_for_peer
        if needs_ring and self._election.should_propose_again(self._rng):
            self.exchange.propose(now)
        self._operations.retry(now, Cause.TIMEOUT)
        self.follow_up(now)

    @property
    def _has_pending_work(self) -> bool:
        return self._operations.is_waiting or self._election.is_running

    def follow_up(self, now: float) -> None:
        """Follow up on operations: retry those that are pending, and replace the addresses that they took."""
        self.reserves.wake(now)
        if self._has_pending_work and self._timeout_at is None:
            self._timeout_at = now + _TIMEOUT_S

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

    def resume(self, now: float) -> None:
        """Retry the requests that waited for the voters."""
        self._operations.retry(now)
        self.reserves.wake(now)

    def request_share(self) -> None:
        """Ask for space although no address is needed."""
        donors = self.ring.donors_for(self.pool.whole, self._us)
        reachable = [donor for donor in donors if self.peers.is_known(donor)]
        if reachable and not self.departures.has_left:
            (donor,) = self._rng.choices(reachable, [donors[donor] for donor in reachable])
            if self.sender.ask_for_space(donor, self.pool.whole):
                self.reserves.expect_share(donor)

    # For reserves.py

    def may_move_space(self) -> bool:
        """Whether the allocator is ready, so that it may request or grant space that is not needed yet."""
        is_paused = self.is_waiting_for_peer or not self.may_allocate()
        return not is_paused and not self.departures.has_left and self.blocked_reason() is None

    def may_grant_reserves(self, now: float) -> bool:
        return self.may_move_space() and not self.lease.is_ephemeral and now >= self.wait.claims_end_at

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
        self._operations.retry(now, Cause.GAIN)

    def replace_ring(self, ring: Ring, now: float) -> None:
        """Adopt the ring of another mesh. Addresses that were reported in use during the vote are claimed."""
        self._operations.claims.reclaim(self.pool.replace_ring(ring))
        self.lease.ring_replaced(now)
        self._operations.retry(now, Cause.GAIN)
        self.follow_up(now)
