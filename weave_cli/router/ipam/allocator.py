"""The IP address allocator: allocates, claims and releases addresses in this host's share of the range.

No I/O. `AddressPool` holds the addresses, `OperationQueue` the pending requests, and `RingPeer` exchanges
messages with other peers. Seen from one host, each address is in one of four states:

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

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from weave_cli.base.errors import RouterError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.address_pool import owner_name
from weave_cli.router.ipam.messages import UnicastKind, encode_reserve_request
from weave_cli.router.ipam.operations import Cancelled, Outcome, PendingAllocation, PendingClaim, Refused
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring, join_ranges
from weave_cli.router.ipam.ring_peer import RingPeer
from weave_cli.router_api.report.ipam import check_unambiguous


@dataclass(frozen=True, slots=True, kw_only=True)
class RingEntryView:
    """A range and its owner."""

    token: int
    size: int
    peer: PeerName
    nickname: str
    is_known: bool
    version: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocatorView:
    """A snapshot of the allocator's state, for reports.

    active: addresses of the range in use here. quorum, known_nodes: 0 unless an election is running.
    """

    whole: Range
    default_subnet: Cidr
    active: int
    entries: tuple[RingEntryView, ...]
    is_electing: bool
    is_voter: bool
    is_waiting_for_peer: bool
    quorum: int
    known_nodes: int
    pending_claims: tuple[PendingClaim, ...]
    pending_allocations: tuple[PendingAllocation, ...]


class Allocator(RingPeer):
    """Allocates, claims and releases addresses for this host's clients.

    Each operation with a `request` number produces one outcome in `next_event`, unless it is cancelled.
    """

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

    def drop_claim(self, ident: str, address: int) -> None:
        """Undo a claim, granted or pending, without offering the address to pending requests."""
        self._operations.claims.drop(lambda claim: claim.ident == ident and claim.cidr.address == address)
        self.pool.release_address(ident, address)

    def list_pending_claims(self) -> list[PendingClaim]:
        return list(self._operations.claims.pending)

    def owner_of(self, address: int) -> str | None:
        return self.pool.allocations.owner_of(address)

    def cidrs_of(self, ident: str) -> list[Cidr]:
        return self.pool.allocations.cidrs_of(ident)

    def set_network_parts(
        self, parts: Iterable[Range], now: float, ip_ranges: Mapping[Cidr, Cidr] | None = None
    ) -> None:
        """Keep these parts of the range for requests in their subnets, while other addresses are free.

        ip_ranges: where in a part the automatic addresses and the reserves come from, if not from all of it.
        """
        self.pool.set_ip_ranges(ip_ranges or {})
        self.pool.network_parts = tuple(sorted(parts))
        self.reserves.networks_changed(now)

    def cancel(self, request: int) -> None:
        """Drop the request of a caller that has disconnected."""
        self._operations.cancel(request)

    def lookup(self, ident: str, subnet: Cidr) -> list[Cidr]:
        return self.pool.allocations.find(ident, subnet.usable)

    def owned(self) -> dict[str, list[Cidr]]:
        return self.pool.allocations.all()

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

    def rejoin(self, now: float) -> bool:
        """Accept that other peers took over our addresses; False if there was no takeover."""
        if self.pool.takeover is None:
            return False
        self.pool.accept_takeover()
        self._operations.retry(now)
        return True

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

    def take_over(self, name_or_nickname: str, now: float, *, find_refusal: Callable[[PeerName], str]) -> int:
        """Take over a dead peer's ranges. Returns the number of addresses gained; 0 for this or no peer.

        Raises RouterError if the peer is in the mesh: its addresses may be in use, and a Go router that
        loses unused ranges this way crashes (docs/protocol/addresses.md#merging-rings). Also raises if the
        peer is running but cannot connect; find_refusal returns the reason, or an empty string.

        The ranges of an ephemeral peer are gained later, when its voters have agreed.
        """
        peer = self._find_peer_to_remove(name_or_nickname)
        if peer is None or peer == self._us or self._has_left:
            return 0
        if self._directory.is_known(peer) and self.ring.owned_by(peer):
            raise RouterError(
                f"{self.label(peer)} is in the mesh, and its addresses may be in use: "
                "reset or stop it first, and wait until 'weave status peers' no longer lists it"
            )
        if refusal := find_refusal(peer):
            raise RouterError(
                f"the addresses of {self.label(peer)} may be in use: a router runs at its address,"
                f" but cannot connect: {refusal}"
            )
        if self.lease.remove(peer, now):
            return 0
        gained = self.pool.take_over(peer)
        if gained:
            self.broadcast_state()
            self._operations.on_gained(now)
        return gained

    def _find_peer_to_remove(self, text: str) -> PeerName | None:
        """Resolve a nickname or peer name, preferring an unreachable owner. Raises RouterError."""
        namesakes = [owner for owner in self.other_owners() if self._nicknames.of(owner) == text]
        unreachable = [owner for owner in namesakes if not self.is_reachable(owner)]
        check_unambiguous(text, [format_peer_name(owner) for owner in unreachable])
        return unreachable[0] if unreachable else self._nicknames.find(text, self._directory.is_known)

    # For leases.py

    def plan_grants(self, requests: Iterable[tuple[PeerName, Range]], jump: int, now: float) -> Ring | None:
        """The change to the ring that serves these space requests. Those that it cannot serve are denied."""
        if self.merging.is_voting:
            return None
        change, denied = self.pool.plan_donations(requests, jump)
        for requester, wanted in denied:
            if not self.pool.has_free(wanted):  # otherwise it asks again, and the new owner decides
                self.respond(requester, [wanted], now)
        return change

    def plan_handover(self, jump: int) -> Ring | None:
        heir = self._choose_heir()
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
        reachable = [donor for donor in donors if self._directory.is_known(donor)]
        if reachable and not self._has_left:
            (donor,) = self._rng.choices(reachable, [donors[donor] for donor in reachable])
            if self.ask_for_space(donor, self.pool.whole):
                self.reserves.expect_share(donor)

    # For reserves.py

    def may_move_space(self) -> bool:
        """Whether the allocator is ready, so that it may request or grant space that is not needed yet."""
        is_paused = self.is_waiting_for_peer or not self.may_allocate()
        return not is_paused and not self._has_left and self.blocked_reason() is None

    def may_grant_reserves(self, now: float) -> bool:
        return self.may_move_space() and not self.lease.is_ephemeral and now >= self._recovery_ends_at

    def ask_for_reserves(self, donor: PeerName, window: Range, demands: Mapping[Cidr, Demand]) -> bool:
        """Send a request for reserves; False if there is no route to the donor."""
        return self._unicast(donor, UnicastKind.SPACE_REQUEST, encode_reserve_request(window, demands))

    # For merging.py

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

    # Results

    def next_event(self) -> Outcome | None:
        outcomes = self._operations.outcomes
        return outcomes.popleft() if outcomes else None

    def count_owned(self) -> int:
        return sum(part.size for part in self.ring.owned_by(self._us))

    def other_owners(self) -> set[PeerName]:
        """The other peers that own addresses, except those that left without an heir."""
        return {*self.ring.owners()} - {self._us, UNKNOWN_PEER}

    def is_owner_away(self) -> bool:
        """Whether any peer that owns addresses is currently not in the mesh."""
        return not all(map(self._directory.is_known, self.other_owners()))

    def list_available(self) -> list[Range]:
        """The ranges that reachable hosts own, including this one, and that are probably free."""
        ring = self.ring
        available = self.pool.list_free([ring.whole])
        for entry, part in ring.split(ring.whole):
            if entry.free and entry.peer != self._us and self.is_reachable(entry.peer):
                # Hosts allocate their lowest addresses first.
                available.append(Range(max(part.start, part.end - entry.free), part.end))
        return join_ranges(sorted(available))

    def list_unreachable_owners(self, subnet: Cidr) -> list[str]:
        """The unreachable hosts with free addresses in a subnet, most first, as `weave rmpeer` takes them.

        For a single address, its owner counts even if the address is in use. The list is empty unless
        the allocator is ready, because requests then wait for another reason.
        """
        if not self.may_move_space():
            return []
        ring = self.ring
        automatic = self.pool.find_automatic(subnet)
        if subnet.network.size == 1:
            owners = [entry.peer for entry, _ in ring.split(subnet.network) if entry.peer != UNKNOWN_PEER]
        elif self.pool.has_free(automatic):
            owners = []
        else:
            holdings = ring.survey([automatic])
            owners = sorted(holdings, key=lambda peer: holdings[peer].max_free, reverse=True)
        return [self._nicknames.identify(peer) for peer in owners if not self.is_reachable(peer)]

    def view(self) -> AllocatorView:
        """A snapshot of the state for reports."""
        pool = self.pool
        election = self._election
        entries = tuple(
            RingEntryView(
                token=part.start,
                size=part.size,
                peer=entry.peer,
                nickname=self._nicknames.of(entry.peer),
                is_known=self._directory.is_known(entry.peer),
                version=entry.version,
            )
            for index, entry in enumerate(pool.ring.entries)
            for part in sorted(pool.ring.ranges_of(index))
        )
        return AllocatorView(
            whole=pool.whole,
            default_subnet=self.default_subnet,
            active=sum(address in pool.whole for address in pool.allocations.addresses()),
            entries=entries,
            is_electing=election.is_running,
            is_voter=election.is_voter,
            is_waiting_for_peer=self.is_waiting_for_peer,
            quorum=election.quorum,
            known_nodes=election.known_nodes,
            pending_claims=tuple(self._operations.claims.pending),
            pending_allocations=tuple(self._operations.allocations),
        )
