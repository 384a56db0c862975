"""Completes the allocator's operations at once if possible, and otherwise retries them after each change.

No I/O. A pending operation waits for a ring, for space from another peer, or for a local address to be
released. This module serves allocations and waits for the ring; claim_queue.py serves claims.
"""

from __future__ import annotations

import random
from collections import deque
from functools import partial
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.claim_queue import ClaimQueue
from weave_cli.router.ipam.interfaces import Messenger
from weave_cli.router.ipam.operations import Cancelled, Outcome, PendingAllocation, Refused, Succeeded
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router.ipam.space_requests import Requester
from weave_cli.router_api.error_reasons import Reason

#: After this many, an allocation stops asking for space: two hosts could exchange such addresses forever.
_MAX_UNUSABLE_GRANTS: Final = 8
#: No event says that an address is no longer unsafe, and the next tick may come after the caller's deadline.
_RECHECK_S: Final = 0.25


class OperationQueue:
    """All pending operations, and the outcomes of finished ones."""

    def __init__(self, pool: AddressPool, messenger: Messenger, rng: random.Random) -> None:
        self._pool = pool
        self._messenger = messenger
        self._requester = Requester(pool, messenger, rng)
        self.outcomes: deque[Outcome] = deque()
        self._ring_waits: list[int] = []
        self.claims = ClaimQueue(pool, messenger, self.outcomes.append)
        self.allocations: list[PendingAllocation] = []
        self.recheck_at: float | None = None
        """When to call `recheck`, because an allocation has passed over free addresses."""

    @property
    def is_waiting(self) -> bool:
        return bool(self._ring_waits or self.claims.pending or self.allocations)

    # Start and end operations

    def allocate(self, pending: PendingAllocation, now: float) -> None:
        whole = self._pool.whole
        if not pending.subnet.network.overlaps(whole):
            reason = f"range {pending.subnet} out of bounds: {as_cidr(whole)}"
            self.outcomes.append(Refused(pending.request, reason, Reason.SUBNET_OUT_OF_RANGE))
        elif not self._try_allocation(pending, now):
            self.allocations.append(pending)

    def wait_for_ring(self, request: int, now: float) -> None:
        self._ring_waits.append(request)
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        self._finish_ring_waits()

    def cancel(self, request: int) -> None:
        """Drop an operation whose caller has disconnected."""
        self._ring_waits = [waiting for waiting in self._ring_waits if waiting != request]
        self.claims.drop(lambda claim: claim.request == request)
        self.allocations = [pending for pending in self.allocations if pending.request != request]

    def cancel_all(self) -> None:
        """End all operations because this peer has left the mesh."""
        claims = (claim.request for claim in self.claims.pending if claim.request is not None)
        allocations = (pending.request for pending in self.allocations)
        self.outcomes.extend(map(Cancelled, (*self._ring_waits, *claims, *allocations)))
        self._ring_waits = []
        self.claims.pending = []
        self.allocations = []

    def refuse_allocations(self, reason: str) -> None:
        """Fail all pending allocations, so that none is granted later."""
        self.outcomes.extend(Refused(pending.request, reason) for pending in self.allocations)
        self.allocations = []

    # Retry after a change

    def tick(self, now: float) -> None:
        """Called every few seconds: repeat space requests that were denied or not answered."""
        self._serve_locally(is_last_resort=True)
        self._requester.reset()
        for claim in self.claims.pending:
            claim.asked = None
        for pending in self.allocations:
            pending.unusable_grants = 0
        self.retry(now)

    def recheck(self, now: float) -> None:
        """Serve the allocations whose free addresses have become safe, if that is due. Asks no peer."""
        if self.recheck_at is None or now < self.recheck_at:
            return
        self.recheck_at = None
        self._serve_locally(is_last_resort=False)
        for pending in self.allocations:
            self._plan_recheck(pending, now)

    def _plan_recheck(self, pending: PendingAllocation, now: float) -> None:
        if self.recheck_at is None and pending.find_unsafe is not None and self._has_unusable(pending):
            self.recheck_at = now + _RECHECK_S

    def _serve_locally(self, *, is_last_resort: bool) -> None:
        if not self._messenger.is_waiting_for_peer and self._messenger.may_allocate():
            use_free = partial(self._use_free, is_last_resort=is_last_resort)
            self.allocations = [pending for pending in self.allocations if not use_free(pending)]

    def on_gained(self, now: float) -> None:
        """Retry after this peer has gained space."""
        self._requester.reset()
        waiting = len(self.allocations)
        self.retry(now)
        has_served = len(self.allocations) < waiting
        for pending in self.allocations:
            if not has_served and self._has_unusable(pending):
                pending.unusable_grants += 1

    def _has_unusable(self, pending: PendingAllocation) -> bool:
        """Whether a waiting allocation has passed over unsafe addresses, or its subnet's first or last."""
        if self._pool.has_free(self._pool.find_automatic(pending.subnet)):
            return pending.find_unsafe is not None
        return self._pool.has_free(self._pool.narrow(pending.subnet.network))

    def on_denied(self, part: Range, source: PeerName) -> None:
        """Handle a peer's denial of a space request."""
        self.claims.on_denied(part, source)
        for subnet in {pending.subnet for pending in self.allocations}:
            if self._pool.narrow(subnet.network) == part:
                self._requester.on_denied(subnet)

    def on_ring_update(self, source: PeerName, now: float) -> None:
        """Handle the ring that ends a peer's response to a space request."""
        self.claims.on_ring_update(source)
        if any(pending.subnet not in self._requester.unanswered for pending in self.allocations):
            self._retry_allocations(now)  # the last donor has denied

    def retry(self, now: float) -> None:
        """Try all pending operations again, oldest first within each kind."""
        self._finish_ring_waits()
        self.claims.retry(now)
        self._retry_allocations(now)

    def _finish_ring_waits(self) -> None:
        if self._pool.has_ring:
            self.outcomes.extend(Succeeded(request, None) for request in self._ring_waits)
            self._ring_waits = []

    # Allocations

    def _retry_allocations(self, now: float) -> None:
        allocations = self.allocations
        self.allocations = []  # an attempt can end the election, which calls `retry` again
        self.allocations[:0] = [pending for pending in allocations if not self._try_allocation(pending, now)]

    def _try_allocation(self, pending: PendingAllocation, now: float) -> bool:
        """Try to serve a pending allocation, and return whether it is finished."""
        pool = self._pool
        messenger = self._messenger
        if pool.has_ring and not messenger.may_allocate():
            return False
        if existing := pool.allocations.find(pending.ident, pending.subnet.network):
            self.outcomes.append(Succeeded(pending.request, existing[0]))
            return True
        if not pool.has_ring:
            messenger.begin_election(now)
        if not pool.has_ring or messenger.is_waiting_for_peer or not messenger.may_allocate():
            return False
        if self._use_free(pending):
            return True
        self._plan_recheck(pending, now)
        return self._ask_for_space(pending)

    def _ask_for_space(self, pending: PendingAllocation) -> bool:
        """Ask the next peer, and return whether an address of last resort has served the allocation.

        Fixed addresses and those of other networks are used only if no peer has space or responds in time.
        """
        if pending.unusable_grants >= _MAX_UNUSABLE_GRANTS:
            return self._use_free(pending, is_last_resort=True)
        self._requester.ask_next(pending.subnet)
        if pending.subnet in self._requester.unanswered:
            return False
        if self._use_free(pending, is_last_resort=True):
            return True
        self._requester.begin_second_round(pending.subnet)
        return False

    def _use_free(self, pending: PendingAllocation, *, is_last_resort: bool = False) -> bool:
        cidr = self._pool.use_next_free(pending, is_last_resort=is_last_resort)
        if cidr is not None:
            self.claims.spare.discard(cidr.address)
            self.outcomes.append(Succeeded(pending.request, cidr))
        return cidr is not None
