"""Allocations, claims and waits for the ring: completed at once if possible, otherwise queued.

A pending operation waits for a ring, for space from another peer, or for a local address to be released. The
caller identifies it by a request number and gets exactly one outcome, unless it cancels.
"""

from __future__ import annotations

import logging
import random
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from weave_cli.base.errors import UsageError
from weave_cli.base.names import ANONYMOUS_OWNER, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range, format_address, parse_address
from weave_cli.router.ipam.address_pool import AddressPool, FindUnsafe, owner_name
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router_api.error_reasons import Reason

log = logging.getLogger(__name__)

#: A claim fails after this many attempts to reach the owner.
MAX_CLAIM_ATTEMPTS: Final = 6
_MAX_VAIN_DONATIONS: Final = 8


@dataclass(frozen=True, slots=True)
class Succeeded:
    """The outcome of a successful operation.

    cidr: the allocated or claimed address; None after a wait for the ring.
    """

    request: int
    cidr: Cidr | None


@dataclass(frozen=True, slots=True)
class Refused:
    """The outcome of a failed operation.

    reason is the body of the HTTP error response; code and owner go into its error header.
    """

    request: int
    reason: str
    code: Reason = Reason.OTHER
    owner: str = ""


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The operation was cancelled because this peer is leaving the mesh."""

    request: int


Outcome = Succeeded | Refused | Cancelled


@dataclass(slots=True, eq=False)
class PendingAllocation:
    """An allocation that waits for a ring, or for addresses from other peers."""

    request: int
    ident: str
    subnet: Cidr
    is_container: bool
    offset: int = 0
    """Container address minus allocated address."""
    find_unsafe: FindUnsafe | None = None
    vain_donations: int = 0
    """How often since the last tick this host has gained space, and had only unusable free addresses."""


@dataclass(slots=True, eq=False)
class PendingClaim:
    """A claim that waits for a ring, or for the owner of the address.

    request is None once the caller has a response. asked is the owner that the space request went to.
    denied_by denied that request, although the ring that it sends next may show that the address is ours.
    failed_attempts counts how often the owner was unreachable.
    """

    request: int | None
    ident: str
    cidr: Cidr
    is_container: bool
    no_error_on_unknown: bool
    is_local_only: bool = False
    """Fail if another peer owns the address, instead of requesting it from that peer."""
    asked: PeerName | None = None
    denied_by: PeerName | None = None
    failed_attempts: int = 0

    @property
    def starts_use(self) -> bool:
        """Whether granting the claim puts the address into use.

        False if the address is in use already, or is only kept for a stopped container.
        """
        return not self.no_error_on_unknown and not (self.is_container and is_anonymous_owner(self.ident))

    @property
    def is_fixed(self) -> bool:
        """Whether the user chose the address.

        Other claims report an address that is in use, or try a container's last automatic one.
        """
        return not self.no_error_on_unknown and not self.is_local_only


class Messenger(Protocol):
    """What operations need from the peer that exchanges the ring with other hosts."""

    def may_allocate(self) -> bool: ...

    def is_reachable(self, peer: PeerName) -> bool: ...

    def on_address_lost(self, owner: str, cidr: Cidr) -> None: ...

    def begin_election(self, now: float) -> None: ...

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool: ...

    def label(self, peer: PeerName | None) -> str: ...


class Operations:
    """All pending operations, and the outcomes of finished ones."""

    def __init__(self, us: PeerName, pool: AddressPool, messenger: Messenger, rng: random.Random) -> None:
        """Start with no pending operations.

        messenger: sends the messages that operations need to other peers.
        """
        self._us = us
        self._pool = pool
        self._messenger = messenger
        self._rng = rng
        self._events: deque[Outcome] = deque()
        self._ring_waits: list[int] = []
        self.claims: list[PendingClaim] = []
        self.allocations: list[PendingAllocation] = []
        #: Per subnet, the peers asked for space since the last tick.
        self._asked: dict[Cidr, list[PeerName]] = {}
        #: Subnets for which all peers were asked a second time since the last tick.
        self._repeated: set[Cidr] = set()
        #: Subnets with an unanswered space request.
        self._awaited: set[Cidr] = set()
        #: Addresses of stopped Docker containers, which may claim them again.
        self._spare: set[int] = set()
        #: Requests for addresses that are not yet in use stay pending.
        self.is_paused = False

    @property
    def is_waiting(self) -> bool:
        return bool(self._ring_waits or self.claims or self.allocations)

    def next_event(self) -> Outcome | None:
        return self._events.popleft() if self._events else None

    def allocate(self, pending: PendingAllocation, now: float) -> None:
        whole = self._pool.whole
        if not pending.subnet.network.overlaps(whole):
            reason = f"range {pending.subnet} out of bounds: {as_cidr(whole)}"
            self._events.append(Refused(pending.request, reason, Reason.SUBNET_OUT_OF_RANGE))
        elif not self._try_allocation(pending, now):
            self.allocations.append(pending)

    def claim(self, pending: PendingClaim, now: float) -> None:
        """Claim an address now, or keep the claim pending.

        With `is_container`, an anonymous address becomes spare: its container has stopped.
        """
        if self._pool.allocations.owner_of(pending.cidr.address) != pending.ident:
            self.release_spare(Range(pending.cidr.address, pending.cidr.address + 1))
        if not self._try_claim(pending, now):
            if pending.request is None:
                # The plugin repeats such claims every minute, and the owner may be down for days.
                duplicate = (None, pending.ident, pending.cidr)
                self.claims = [
                    claim for claim in self.claims if (claim.request, claim.ident, claim.cidr) != duplicate
                ]
            self.claims.append(pending)

    def reclaim(self, lost: Iterable[tuple[str, Cidr, bool]]) -> None:
        """Queue claims for addresses that are in use here, but in ranges that were taken over."""
        for ident, cidr, is_container in lost:
            is_kept = cidr.address in self._spare if is_anonymous_owner(ident) else is_container
            self.claims.append(PendingClaim(None, ident, cidr, is_kept, no_error_on_unknown=True))

    def release_spare(self, wanted: Range) -> None:
        """Release a spare address if exactly that address is requested, since no other one can be used."""
        owner = self._pool.allocations.owner_of(wanted.start)
        if wanted.size == 1 and wanted.start in self._spare and owner is not None:
            self._spare.remove(wanted.start)
            for cidr in self._pool.allocations.find(owner, wanted):
                self._pool.release(owner, cidr)

    def wait_for_ring(self, request: int, now: float) -> None:
        self._ring_waits.append(request)
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        self._finish_ring_waits()

    def cancel(self, request: int) -> None:
        """Drop an operation whose caller has disconnected."""
        self._ring_waits = [waiting for waiting in self._ring_waits if waiting != request]
        self.claims = [claim for claim in self.claims if claim.request != request]
        self.allocations = [pending for pending in self.allocations if pending.request != request]

    def drop_claim(self, ident: str, address: int) -> None:
        self.claims = [
            claim for claim in self.claims if (claim.ident, claim.cidr.address) != (ident, address)
        ]

    def refuse(self, request: int, reason: str) -> None:
        self._events.append(Refused(request, reason))

    def refuse_allocations(self, reason: str) -> None:
        """Fail all pending allocations, so that none is granted later."""
        for pending in self.allocations:
            self.refuse(pending.request, reason)
        self.allocations = []

    def abort(self, request: int) -> None:
        """End an operation because this peer has left the mesh."""
        self._events.append(Cancelled(request))

    def cancel_all(self) -> None:
        claims = (claim.request for claim in self.claims)
        allocations = (pending.request for pending in self.allocations)
        for request in (*self._ring_waits, *claims, *allocations):
            if request is not None:
                self.abort(request)
        self._ring_waits = []
        self.claims = []
        self.allocations = []

    def tick(self, now: float) -> None:
        """Called every few seconds: repeat space requests that were denied or not answered."""
        if not self.is_paused and self._messenger.may_allocate():
            self.allocations = [
                pending for pending in self.allocations if not self._use_free(pending, is_last_resort=True)
            ]
        self._forget_space_requests()
        for claim in self.claims:
            claim.asked = None
        for pending in self.allocations:
            pending.vain_donations = 0
        self.retry(now)

    def on_gained(self, now: float) -> None:
        """Retry after this peer has gained space."""
        self._forget_space_requests()
        self.retry(now)
        for pending in self.allocations:
            pending.vain_donations += self._pool.has_free(self._pool.find_automatic(pending.subnet))

    def on_denied(self, part: Range, source: PeerName) -> None:
        """Handle a peer's denial of a space request."""
        for claim in self.claims:
            if Range(claim.cidr.address, claim.cidr.address + 1) == part and claim.asked == source:
                claim.denied_by = source
        for subnet in {pending.subnet for pending in self.allocations}:
            if self._pool.narrow(subnet.network) == part:
                self._awaited.discard(subnet)
                self._ask_for_space(subnet)

    def on_ring_update(self, source: PeerName, now: float) -> None:
        """Make a peer's denials final once it has sent its ring, which follows every denial.

        Until then the address may turn out to be ours, if our journal was lost.
        """
        denied = [claim for claim in self.claims if claim.denied_by == source]
        self.claims = [claim for claim in self.claims if claim not in denied]
        for claim in denied:
            self._refuse_owned_by_peer(claim, source)
            if claim.no_error_on_unknown:
                self._messenger.on_address_lost(claim.ident, claim.cidr)
        if any(pending.subnet not in self._awaited for pending in self.allocations):
            self._retry_allocations(now)  # the last donor has denied

    def retry(self, now: float) -> None:
        """Try all pending operations again, oldest first within each kind."""
        self._finish_ring_waits()
        claims = self.claims
        self.claims = []
        self.claims[:0] = [claim for claim in claims if not self._try_claim(claim, now)]
        self._retry_allocations(now)

    def _retry_allocations(self, now: float) -> None:
        allocations = self.allocations
        self.allocations = []
        self.allocations[:0] = [pending for pending in allocations if not self._try_allocation(pending, now)]

    def _forget_space_requests(self) -> None:
        self._asked.clear()
        self._repeated.clear()
        self._awaited.clear()

    def _finish_ring_waits(self) -> None:
        if self._pool.has_ring:
            self._events.extend(Succeeded(request, None) for request in self._ring_waits)
            self._ring_waits = []

    def _try_allocation(self, pending: PendingAllocation, now: float) -> bool:
        """Try to serve a pending allocation, and return whether it is finished."""
        if self._pool.has_ring and not self._messenger.may_allocate():
            return False
        existing = self._pool.allocations.find(pending.ident, pending.subnet.network)
        if existing:
            self._events.append(Succeeded(pending.request, existing[0]))
            return True
        if not self._has_ring(now) or self.is_paused or not self._messenger.may_allocate():
            return False
        if self._use_free(pending):
            return True
        if self._has_asked_in_vain(pending):
            return self._use_free(pending, is_last_resort=True)
        self._ask_for_space(pending.subnet)
        if pending.subnet in self._awaited:
            return False
        # Fixed addresses and those of other networks are used only if no peer has space or responds in time.
        if self._use_free(pending, is_last_resort=True):
            return True
        self._ask_again(pending.subnet)
        return False

    def _has_asked_in_vain(self, pending: PendingAllocation) -> bool:
        """Whether donations have brought only unsafe addresses, which two hosts could exchange forever."""
        return pending.find_unsafe is not None and pending.vain_donations >= _MAX_VAIN_DONATIONS

    def _use_free(self, pending: PendingAllocation, *, is_last_resort: bool = False) -> bool:
        cidr = self._pool.use_next_free(
            pending.ident,
            pending.subnet,
            is_container=pending.is_container,
            is_last_resort=is_last_resort,
            offset=pending.offset,
            find_unsafe=pending.find_unsafe,
        )
        if cidr is not None:
            self._spare.discard(cidr.address)
            self._events.append(Succeeded(pending.request, cidr))
        return cidr is not None

    def _has_ring(self, now: float) -> bool:
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        return self._pool.has_ring

    def _ask_for_space(self, subnet: Cidr) -> None:
        """Request space from a peer chosen at random, weighted by its number of free addresses.

        One request per subnet at a time: a donor gives half of its space, which serves many allocations.
        """
        if subnet in self._awaited:
            return
        asked = self._asked.setdefault(subnet, [])
        wanted = self._pool.narrow(subnet.network)
        donors = self._pool.ring.donors_for(wanted, self._us)
        if subnet in self._repeated:
            # A release is not broadcast, so an owner may have more than the ring says.
            owners = {entry.peer for entry, _ in self._pool.ring.split(wanted)} - {self._us}
            donors = dict.fromkeys(filter(self._messenger.is_reachable, sorted(owners)), 0) | donors
        weights = {peer: free * self._rng.random() for peer, free in donors.items() if peer not in asked}
        # A host that has lost power keeps its route for a while, and would delay the request.
        is_reachable = self._messenger.is_reachable
        for peer in sorted(weights, key=lambda donor: (is_reachable(donor), weights[donor]), reverse=True):
            if self._messenger.ask_for_space(peer, wanted):
                self._awaited.add(subnet)
                asked.append(peer)
                return

    def _ask_again(self, subnet: Cidr) -> None:
        """Ask all owners a second time, which makes them give up addresses that were used as fixed ones."""
        if subnet not in self._repeated:
            self._repeated.add(subnet)
            self._asked.pop(subnet, None)
            self._ask_for_space(subnet)

    def _try_claim(self, pending: PendingClaim, now: float) -> bool:
        """Try to grant or refuse a pending claim, and return whether it is finished."""
        pool = self._pool
        cidr = pending.cidr
        is_inside = cidr.address in pool.whole
        holder = pool.allocations.owner_of(cidr.address)
        if is_inside and pool.has_ring and pending.starts_use and not self._messenger.may_allocate():
            return False
        if holder is not None:
            if pending.ident == ANONYMOUS_OWNER or holder == owner_name(pending.ident, cidr.address):
                return self._claimed(pending)
            return self._refuse_in_use(pending, holder, is_inside=is_inside)
        if is_inside and not self._has_ring(now):
            return self._succeed_early(pending)
        is_paused = self.is_paused or not self._messenger.may_allocate()
        if is_inside and is_paused and not pending.no_error_on_unknown:
            return False
        owner = pool.ring.owner_of(cidr.address)
        if is_inside and owner != self._us:
            return self._claim_elsewhere(pending, owner)
        pool.use(pending.ident, cidr, is_container=pending.is_container)
        return self._claimed(pending)

    def _claim_elsewhere(self, pending: PendingClaim, owner: PeerName | None) -> bool:
        if owner is None or pending.asked == owner:
            return False
        if pending.is_local_only:
            return self._refuse_owned_by_peer(pending, owner)
        address = pending.cidr.address
        pending.asked = owner
        pending.denied_by = None
        if self._messenger.ask_for_space(owner, Range(address, address + 1)):
            pending.failed_attempts = 0
            return False
        if pending.no_error_on_unknown:
            return self._succeed_early(pending)
        pending.failed_attempts += 1
        if pending.failed_attempts < MAX_CLAIM_ATTEMPTS:
            return False
        detail = f" - unknown relay destination: {format_peer_name(owner)}"
        return self._refuse_owned_by_peer(pending, owner, detail)

    def _succeed_early(self, pending: PendingClaim) -> bool:
        """Report success now to a caller that does not want to wait, and keep trying."""
        if pending.no_error_on_unknown and pending.request is not None:
            self._events.append(Succeeded(pending.request, pending.cidr))
            pending.request = None
        return False

    def _claimed(self, pending: PendingClaim) -> bool:
        if pending.is_fixed:
            self._pool.remember_fixed(pending.cidr.address)
        if pending.is_container and is_anonymous_owner(pending.ident):
            self._spare.add(pending.cidr.address)
        else:  # it may have been released since it was spare
            self._spare.discard(pending.cidr.address)
        if pending.request is not None:
            self._events.append(Succeeded(pending.request, pending.cidr))
        return True

    # The next three methods use the error texts of Go routers, which scripts may match.

    def _refuse_owned_by_peer(self, pending: PendingClaim, owner: PeerName, detail: str = "") -> bool:
        text = f"is owned by other peer {self._messenger.label(owner)}{detail}"
        return self._refuse(pending, text, Reason.OWNED_BY_PEER)

    def _refuse_in_use(self, pending: PendingClaim, holder: str, *, is_inside: bool) -> bool:
        if not is_inside:
            return self._refuse(
                pending, f"already in use by {holder}", Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, holder
            )
        if holder == format_address(pending.cidr.address):
            return self._refuse(pending, "already in use", Reason.ADDRESS_IN_USE)
        return self._refuse(pending, f"is already owned by {holder}", Reason.ADDRESS_IN_USE, holder)

    def _refuse(self, pending: PendingClaim, text: str, code: Reason, holder: str = "") -> bool:
        reason = f"address {pending.cidr} {text}"
        if pending.request is None:
            log.warning("unable to claim for %s: %s", pending.ident, reason)
        else:
            self._events.append(Refused(pending.request, f"Unable to claim: {reason}", code, holder))
        return True


def is_anonymous_owner(owner: str) -> bool:
    """Whether an owner is named after its address instead of a container.

    Docker's IPAM requests name no container, so each such address is recorded as its own owner.
    """
    try:
        parse_address(owner)
    except UsageError:
        return False
    return True
