"""Allocations, claims and waits for the ring: what can be done at once, and queues for the rest.

An operation waits for a ring, for space from another peer, or for an address to be released here. Its caller
identifies it by a number and gets exactly one outcome, unless it cancels.
"""

from __future__ import annotations

import logging
import random
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import ANONYMOUS_OWNER, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range, format_address, parse_address
from weave_cli.router.ipam.address_pool import AddressPool, owner_name
from weave_cli.router.ipam.ring import as_cidr

if TYPE_CHECKING:
    from weave_cli.router.ipam.allocator import Allocator


@dataclass(frozen=True, slots=True)
class Answered:
    """Done. cidr is the allocated or claimed address, None after a wait for the ring."""

    request: int
    cidr: Cidr | None


@dataclass(frozen=True, slots=True)
class Refused:
    """Failed; reason is what the HTTP API answers."""

    request: int
    reason: str


@dataclass(frozen=True, slots=True)
class Cancelled:
    """This peer is leaving the mesh and allocates nothing any more."""

    request: int


Outcome = Answered | Refused | Cancelled


@dataclass(slots=True, eq=False)
class PendingAllocation:
    """Waits for a ring, or for addresses from other peers."""

    request: int
    ident: str
    subnet: Cidr
    is_container: bool
    offset: int = 0
    """How much higher containers see the address."""


@dataclass(slots=True, eq=False)
class PendingClaim:
    """Waits for a ring, or for the owner of the address.

    request is None if the caller already got an answer. asked is the owner that was asked. denied_by has
    nothing free there; the ring that it sends next may show that the address is ours. failed_attempts counts
    how often the owner could not be reached.
    """

    request: int | None
    ident: str
    cidr: Cidr
    is_container: bool
    no_error_on_unknown: bool
    is_local_only: bool = False
    """Refused if the address is in another peer's share, instead of asking for it."""
    asked: PeerName | None = None
    denied_by: PeerName | None = None
    failed_attempts: int = 0


log = logging.getLogger(__name__)

#: A claim fails after this many attempts to reach the owner.
MAX_CLAIM_ATTEMPTS: Final = 6


class Operations:
    """All pending operations, and the outcomes of finished ones."""

    def __init__(self, us: PeerName, pool: AddressPool, messenger: Allocator, rng: random.Random) -> None:
        """messenger: sends to other peers what operations need from them."""
        self._us = us
        self._pool = pool
        self._messenger = messenger
        self._rng = rng
        self._events: deque[Outcome] = deque()
        self._primes: list[int] = []
        self.claims: list[PendingClaim] = []
        self.allocations: list[PendingAllocation] = []
        #: Per subnet, the peers that were asked for space since the last tick; the last one has not answered
        #: yet.
        self._asked: dict[Cidr, list[PeerName]] = {}
        self._awaited: set[Cidr] = set()
        #: Addresses that Docker's containers had and may want again; none of them runs.
        self._spare: set[int] = set()
        #: Requests for addresses that are not yet in use stay pending.
        self.is_paused = False

    @property
    def is_waiting(self) -> bool:
        return bool(self._primes or self.claims or self.allocations)

    def next_event(self) -> Outcome | None:
        return self._events.popleft() if self._events else None

    def allocate(self, pending: PendingAllocation, now: float) -> None:
        whole = self._pool.whole
        if not pending.subnet.network.overlaps(whole):
            self.refuse(pending.request, f"range {pending.subnet} out of bounds: {as_cidr(whole)}")
        elif not self._try_allocation(pending, now):
            self.allocations.append(pending)

    def claim(self, pending: PendingClaim, now: float) -> None:
        """With `is_container`, an address of Docker's becomes spare: its container has stopped."""
        if self._pool.allocations.owner_of(pending.cidr.address) != pending.ident:
            self.release_spare(Range(pending.cidr.address, pending.cidr.address + 1))
        if not self._try_claim(pending, now):
            if pending.request is None:
                # The plugin repeats such claims every minute, while the owner may be away for days.
                again = (None, pending.ident, pending.cidr)
                self.claims = [one for one in self.claims if (one.request, one.ident, one.cidr) != again]
            self.claims.append(pending)

    def release_spare(self, wanted: Range) -> None:
        """Somebody else asks for this range: a single spare address is released, as no other will do."""
        owner = self._pool.allocations.owner_of(wanted.start)
        if wanted.size == 1 and wanted.start in self._spare and owner is not None:
            self._spare.remove(wanted.start)
            for cidr in self._pool.allocations.find(owner, wanted):
                self._pool.release(owner, cidr)

    def wait_for_ring(self, request: int, now: float) -> None:
        self._primes.append(request)
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        self._answer_primes()

    def cancel(self, request: int) -> None:
        """Drop an operation whose caller is gone."""
        self._primes = [one for one in self._primes if one != request]
        self.claims = [one for one in self.claims if one.request != request]
        self.allocations = [one for one in self.allocations if one.request != request]

    def drop_claim(self, ident: str, address: int) -> None:
        self.claims = [
            claim for claim in self.claims if (claim.ident, claim.cidr.address) != (ident, address)
        ]

    def refuse(self, request: int, reason: str) -> None:
        self._events.append(Refused(request, reason))

    def refuse_allocations(self, reason: str) -> None:
        """What was asked for earlier must not be granted later."""
        for pending in self.allocations:
            self.refuse(pending.request, reason)
        self.allocations = []

    def refuse_for_good(self, request: int) -> None:
        """End an operation because we left the mesh."""
        self._events.append(Cancelled(request))

    def cancel_all(self) -> None:
        claims = (one.request for one in self.claims)
        allocations = (one.request for one in self.allocations)
        for request in (*self._primes, *claims, *allocations):
            if request is not None:
                self.refuse_for_good(request)
        self._primes, self.claims, self.allocations = [], [], []

    def tick(self, now: float) -> None:
        """Called every few seconds: ask again those who did not answer, and those who had no space."""
        if not self.is_paused:
            self.allocations = [
                pending for pending in self.allocations if not self._use_free(pending, takes_reserved=True)
            ]
        self._forget_questions()
        for claim in self.claims:
            claim.asked = None
        self.retry(now)

    def on_gained(self, now: float) -> None:
        """We got space from others."""
        self._forget_questions()
        self.retry(now)

    def on_denied(self, part: Range, source: PeerName) -> None:
        """A peer has no free addresses in a range that we asked for."""
        for claim in self.claims:
            if Range(claim.cidr.address, claim.cidr.address + 1) == part:
                claim.denied_by = source
        for subnet in {one.subnet for one in self.allocations if one.subnet.network == part}:
            self._awaited.discard(subnet)
            self._ask_for_space(subnet)

    def on_told(self, source: PeerName) -> None:
        """A peer sent its ring, as it does after every denial: denials are final now.

        Before that, the address may turn out to be ours, if our journal was lost.
        """
        denied = [one for one in self.claims if one.denied_by == source]
        self.claims = [one for one in self.claims if one not in denied]
        for claim in denied:
            self._refuse(claim, self._owned_elsewhere(claim.cidr, source))

    def retry(self, now: float) -> None:
        """Try all pending operations again, oldest first within each kind."""
        self._answer_primes()
        claims, self.claims = self.claims, []
        self.claims[:0] = [one for one in claims if not self._try_claim(one, now)]
        allocations, self.allocations = self.allocations, []
        self.allocations[:0] = [one for one in allocations if not self._try_allocation(one, now)]

    def _forget_questions(self) -> None:
        self._asked.clear()
        self._awaited.clear()

    def _answer_primes(self) -> None:
        if self._pool.has_ring:
            self._events.extend(Answered(request, None) for request in self._primes)
            self._primes = []

    def _try_allocation(self, pending: PendingAllocation, now: float) -> bool:
        """True if it is finished."""
        found = self._pool.allocations.find(pending.ident, pending.subnet.network)
        if found:
            self._events.append(Answered(pending.request, found[0]))
            return True
        if not self._has_ring(now) or self.is_paused:
            return False
        if self._use_free(pending):
            return True
        self._ask_for_space(pending.subnet)
        # What is reserved for other networks is for when nobody else has any, or answers in time.
        return pending.subnet not in self._awaited and self._use_free(pending, takes_reserved=True)

    def _use_free(self, pending: PendingAllocation, *, takes_reserved: bool = False) -> bool:
        cidr = self._pool.use_next_free(
            pending.ident,
            pending.subnet,
            is_container=pending.is_container,
            takes_reserved=takes_reserved,
            offset=pending.offset,
        )
        if cidr is not None:
            self._spare.discard(cidr.address)
            self._events.append(Answered(pending.request, cidr))
        return cidr is not None

    def _has_ring(self, now: float) -> bool:
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        return self._pool.has_ring

    def _ask_for_space(self, subnet: Cidr) -> None:
        """Ask one of the peers that have free addresses, chosen at random in proportion to how many.

        One request at a time for each subnet: an answer brings half of what the donor has, which is enough
        for many.
        """
        if subnet in self._awaited:
            return
        asked = self._asked.setdefault(subnet, [])
        donors = self._pool.ring.donors_for(subnet.network, self._us)
        weights = {peer: free * self._rng.random() for peer, free in donors.items() if peer not in asked}
        for peer in sorted(weights, key=lambda one: weights[one], reverse=True):
            if self._messenger.ask_for_space(peer, subnet.network):
                self._awaited.add(subnet)
                asked.append(peer)
                return

    def _try_claim(self, pending: PendingClaim, now: float) -> bool:
        """True if it is finished."""
        pool, cidr = self._pool, pending.cidr
        is_inside = cidr.address in pool.whole
        holder = pool.allocations.owner_of(cidr.address)
        if holder is not None:
            if pending.ident == ANONYMOUS_OWNER or holder == owner_name(pending.ident, cidr.address):
                return self._claimed(pending)
            return self._refuse(pending, f"address {cidr} {_in_use_by(holder, cidr, is_inside=is_inside)}")
        if is_inside and not self._has_ring(now):
            return self._answer_early(pending)
        if is_inside and self.is_paused and not pending.no_error_on_unknown:
            return False
        owner = pool.owner_of(cidr.address)
        if is_inside and owner != self._us:
            return self._claim_elsewhere(pending, owner)
        pool.use(pending.ident, cidr, is_container=pending.is_container)
        return self._claimed(pending)

    def _claim_elsewhere(self, pending: PendingClaim, owner: PeerName | None) -> bool:
        if owner is None or pending.asked == owner:
            return False
        if pending.is_local_only:
            return self._refuse(pending, self._owned_elsewhere(pending.cidr, owner))
        address = pending.cidr.address
        pending.asked, pending.denied_by = owner, None
        if self._messenger.ask_for_space(owner, Range(address, address + 1)):
            pending.failed_attempts = 0
            return False
        if pending.no_error_on_unknown:
            return self._answer_early(pending)
        pending.failed_attempts += 1
        if pending.failed_attempts < MAX_CLAIM_ATTEMPTS:
            return False
        reason = f"unknown relay destination: {format_peer_name(owner)}"
        return self._refuse(pending, f"{self._owned_elsewhere(pending.cidr, owner)} - {reason}")

    def _owned_elsewhere(self, cidr: Cidr, owner: PeerName) -> str:
        return f"address {cidr} is owned by other peer {self._messenger.label(owner)}"

    def _answer_early(self, pending: PendingClaim) -> bool:
        """Answer callers that do not want to wait with success now, and keep trying."""
        if pending.no_error_on_unknown and pending.request is not None:
            self._events.append(Answered(pending.request, pending.cidr))
            pending.request = None
        return False

    def _claimed(self, pending: PendingClaim) -> bool:
        if pending.is_container and _is_dockers(pending.ident):
            self._spare.add(pending.cidr.address)
        else:  # it may have been released since it was spare
            self._spare.discard(pending.cidr.address)
        if pending.request is not None:
            self._events.append(Answered(pending.request, pending.cidr))
        return True

    def _refuse(self, pending: PendingClaim, reason: str) -> bool:
        if pending.request is None:
            log.warning("unable to claim for %s: %s", pending.ident, reason)
        else:
            self.refuse(pending.request, f"Unable to claim: {reason}")
        return True


def _is_dockers(owner: str) -> bool:
    """Docker names no containers, so each of its addresses has itself as owner."""
    try:
        parse_address(owner)
    except UsageError:
        return False
    return True


def _in_use_by(holder: str, cidr: Cidr, *, is_inside: bool) -> str:
    """The message of Go routers for an address that is in use on this host."""
    if not is_inside:
        return f"already in use by {holder}"
    return "already in use" if holder == format_address(cidr.address) else f"is already owned by {holder}"
