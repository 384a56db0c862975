"""Grants or refuses requests for one particular address, and asks the peer that owns it if necessary.

No I/O. Refusals use the error texts of Go routers, which scripts may match.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.address_pool import AddressPool, owner_name
from weave_cli.router.ipam.interfaces import Messenger
from weave_cli.router.ipam.operations import (
    Cause,
    Outcome,
    PendingClaim,
    Refused,
    Succeeded,
    is_anonymous_owner,
)
from weave_cli.router.ipam.ring import single_address
from weave_cli.router_api.error_reasons import Reason

log = logging.getLogger(__name__)

#: A claim fails after this many attempts to reach the owner.
MAX_CLAIM_ATTEMPTS: Final = 6


class ClaimQueue:
    """The pending claims, and the spare addresses. `emit` queues an outcome."""

    def __init__(self, pool: AddressPool, messenger: Messenger, emit: Callable[[Outcome], None]) -> None:
        self._pool = pool
        self._messenger = messenger
        self._emit = emit
        self.pending: list[PendingClaim] = []
        #: Addresses of stopped Docker containers, which may claim them again.
        self.spare: set[int] = set()

    def add(self, claim: PendingClaim, now: float) -> None:
        """Claim an address now, or keep the claim pending."""
        if self._pool.allocations.owner_of(claim.cidr.address) != claim.ident:
            self.release_spare(single_address(claim.cidr.address))
        if self._try(claim, now):
            return
        if claim.request is None:
            # The plugin repeats such claims every minute, and the owner may be down for days.
            self.drop(lambda old: (old.request, old.ident, old.cidr) == (None, claim.ident, claim.cidr))
        self.pending.append(claim)

    def reclaim(self, lost: Iterable[tuple[str, Cidr, bool]]) -> None:
        """Queue claims for addresses that are in use here, but in ranges that were taken over."""
        for ident, cidr, is_container in lost:
            is_kept = cidr.address in self.spare if is_anonymous_owner(ident) else is_container
            self.pending.append(PendingClaim(None, ident, cidr, is_container=is_kept, is_in_use=True))

    def drop(self, matches: Callable[[PendingClaim], bool]) -> None:
        self.pending = [claim for claim in self.pending if not matches(claim)]

    def release_spare(self, wanted: Range) -> None:
        """Release a spare address if exactly that address is requested, since no other one can be used."""
        owner = self._pool.allocations.owner_of(wanted.start)
        if wanted.size == 1 and wanted.start in self.spare and owner is not None:
            self.spare.remove(wanted.start)
            self._pool.release_address(owner, wanted.start)

    def retry(self, now: float, cause: Cause) -> None:
        claims = self.pending
        if cause is Cause.TIMEOUT:
            for claim in claims:
                claim.asked = None
        self.pending = []  # an attempt can end the election, which calls `retry` again
        self.pending[:0] = [claim for claim in claims if not self._try(claim, now)]

    def on_denied(self, part: Range, source: PeerName) -> None:
        for claim in self.pending:
            if single_address(claim.cidr.address) == part and claim.asked == source:
                claim.denied_by = source

    def on_ring_update(self, source: PeerName) -> None:
        """Make a peer's denials final once it has sent its ring, which follows every denial.

        Until then the address may turn out to be ours, if our journal was lost.
        """
        for claim in [claim for claim in self.pending if claim.denied_by == source]:
            self.pending.remove(claim)
            self._refuse_owned_by_peer(claim, source)
            if claim.is_in_use and self._messenger.lease.was_ephemeral:
                self._messenger.lease.listener.on_address_lost(claim.ident, claim.cidr)

    # The following methods return whether the claim is finished.

    def _try(self, claim: PendingClaim, now: float) -> bool:
        pool = self._pool
        messenger = self._messenger
        address = claim.cidr.address
        is_inside = address in pool.whole
        if is_inside and pool.has_ring and claim.starts_use and not messenger.may_allocate():
            return False
        if (holder := pool.allocations.owner_of(address)) is not None:
            if claim.ident == ANONYMOUS_OWNER or holder == owner_name(claim.ident, address):
                return self._succeed(claim)
            return self._refuse_in_use(claim, holder)
        if is_inside:
            if not pool.has_ring:
                messenger.begin_election(now)
            if (owner := pool.ring.owner_of(address)) is None:  # the election has not ended at once
                return self._keep_waiting(claim)
            if not claim.is_in_use and (messenger.is_waiting_for_peer or not messenger.may_allocate()):
                return False
            if owner != pool.us:
                return self._ask_owner(claim, owner)
        pool.use(claim.ident, claim.cidr, is_container=claim.is_container)
        return self._succeed(claim)

    def _ask_owner(self, claim: PendingClaim, owner: PeerName) -> bool:
        if claim.asked == owner:
            return False
        if claim.is_local_only:
            return self._refuse_owned_by_peer(claim, owner)
        claim.asked = owner
        claim.denied_by = None
        if self._messenger.sender.ask_for_space(owner, single_address(claim.cidr.address)):
            claim.unreachable_attempts = 0
            return False
        if claim.is_in_use:
            return self._keep_waiting(claim)
        claim.unreachable_attempts += 1
        if claim.unreachable_attempts < MAX_CLAIM_ATTEMPTS:
            return False
        detail = f" - unknown relay destination: {format_peer_name(owner)}"
        return self._refuse_owned_by_peer(claim, owner, detail)

    def _keep_waiting(self, claim: PendingClaim) -> bool:
        """Leave the claim pending, but report success now to a caller that has the address already."""
        if claim.is_in_use and claim.request is not None:
            self._emit(Succeeded(claim.request, claim.cidr))
            claim.request = None
        return False

    def _succeed(self, claim: PendingClaim) -> bool:
        if claim.is_chosen_by_user:
            self._pool.remember_fixed(claim.cidr.address)
        if claim.is_spare:
            self.spare.add(claim.cidr.address)
        else:  # it may have been released since it was spare
            self.spare.discard(claim.cidr.address)
        if claim.request is not None:
            self._emit(Succeeded(claim.request, claim.cidr))
        return True

    def _refuse_owned_by_peer(self, claim: PendingClaim, owner: PeerName, detail: str = "") -> bool:
        text = f"is owned by other peer {self._messenger.peers.label(owner)}{detail}"
        return self._refuse(claim, text, Reason.OWNED_BY_PEER)

    def _refuse_in_use(self, claim: PendingClaim, holder: str) -> bool:
        if claim.cidr.address not in self._pool.whole:
            return self._refuse(
                claim, f"already in use by {holder}", Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, holder
            )
        if holder == format_address(claim.cidr.address):
            return self._refuse(claim, "already in use", Reason.ADDRESS_IN_USE)
        return self._refuse(claim, f"is already owned by {holder}", Reason.ADDRESS_IN_USE, holder)

    def _refuse(self, claim: PendingClaim, text: str, code: Reason, holder: str = "") -> bool:
        reason = f"address {claim.cidr} {text}"
        if claim.request is None:
            log.warning("unable to claim for %s: %s", claim.ident, reason)
        else:
            self._emit(Refused(claim.request, f"Unable to claim: {reason}", code, holder))
        return True
