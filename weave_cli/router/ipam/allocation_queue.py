"""Serves requests for any address in a subnet, and asks other peers for space if necessary. No I/O.

Fixed addresses and those of other networks are the last resort: they are used only if no peer has space, or
none responds in time.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

from weave_cli.net.addresses import Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.interfaces import Messenger
from weave_cli.router.ipam.operations import Cause, Outcome, PendingAllocation, Refused, Succeeded
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router.ipam.space_requests import Requester
from weave_cli.router_api.error_reasons import Reason

#: After this many, an allocation stops asking for space: two hosts could exchange such addresses forever.
_MAX_UNUSABLE_GRANTS: Final = 8
#: No event says that an address is no longer unsafe, and the next timeout may follow the caller's deadline.
_RECHECK_S: Final = 0.25


class AllocationQueue:
    """The pending allocations. `emit` queues an outcome, and `spare` is `ClaimQueue.spare`."""

    def __init__(
        self,
        pool: AddressPool,
        messenger: Messenger,
        rng: random.Random,
        emit: Callable[[Outcome], None],
        spare: set[int],
    ) -> None:
        self._pool = pool
        self._messenger = messenger
        self._requester = Requester(pool, messenger, rng)
        self._emit = emit
        self._spare = spare
        self.pending: list[PendingAllocation] = []
        self.retry_at: float | None = None
        """When to retry, because an allocation has passed over unsafe addresses."""

    def add(self, allocation: PendingAllocation, now: float) -> None:
        """Allocate an address now, or keep the allocation pending."""
        whole = self._pool.whole
        if not allocation.subnet.network.overlaps(whole):
            reason = f"range {allocation.subnet} out of bounds: {as_cidr(whole)}"
            self._emit(Refused(allocation.request, reason, Reason.SUBNET_OUT_OF_RANGE))
        elif not self._try(allocation, now, is_overdue=False):
            self.pending.append(allocation)

    def drop(self, request: int) -> None:
        self.pending = [allocation for allocation in self.pending if allocation.request != request]

    def on_denied(self, part: Range) -> None:
        for subnet in {allocation.subnet for allocation in self.pending}:
            if self._pool.narrow(subnet.network) == part:
                self._requester.on_denied(subnet)

    def retry(self, now: float, cause: Cause) -> None:
        """Try each allocation again. If this host is blocked, refuse them, so that none is granted later."""
        if cause is not Cause.CHANGE:
            self._requester.reset()
        self.retry_at = None
        waiting = self.pending
        self.pending = []  # an attempt can end the election, which calls `retry` again
        if waiting and (reason := self._messenger.blocked_reason()) is not None:
            for allocation in waiting:
                self._emit(Refused(allocation.request, reason))
            return
        is_overdue = cause is Cause.TIMEOUT
        if is_overdue:
            for allocation in waiting:
                allocation.unusable_grants = 0
        self.pending = [entry for entry in waiting if not self._try(entry, now, is_overdue=is_overdue)]
        if cause is Cause.GAIN and len(self.pending) == len(waiting):
            for allocation in filter(self._has_unusable, waiting):
                allocation.unusable_grants += 1

    def _has_unusable(self, allocation: PendingAllocation) -> bool:
        """Whether a waiting allocation has passed over unsafe addresses, or its subnet's first or last."""
        if self._pool.has_free(self._pool.find_automatic(allocation.subnet)):
            return allocation.find_unsafe is not None
        return self._pool.has_free(self._pool.narrow(allocation.subnet.network))

    # The following methods return whether the allocation is finished.

    def _try(self, allocation: PendingAllocation, now: float, *, is_overdue: bool) -> bool:
        pool = self._pool
        messenger = self._messenger
        if pool.has_ring and not messenger.may_allocate():
            return False
        if existing := pool.allocations.find(allocation.ident, allocation.subnet.network):
            self._emit(Succeeded(allocation.request, existing[0]))
            return True
        if not pool.has_ring:
            messenger.begin_election(now)
        if not pool.has_ring or messenger.is_waiting_for_peer or not messenger.may_allocate():
            return False
        if self._use_free(allocation, is_last_resort=is_overdue) or self._ask_for_space(allocation):
            return True
        if self.retry_at is None and allocation.find_unsafe is not None and self._has_unusable(allocation):
            self.retry_at = now + _RECHECK_S
        return False

    def _ask_for_space(self, allocation: PendingAllocation) -> bool:
        """Ask the next peer, or use an address of last resort if none is left to ask."""
        if allocation.unusable_grants >= _MAX_UNUSABLE_GRANTS:
            return self._use_free(allocation, is_last_resort=True)
        self._requester.ask_next(allocation.subnet)
        if allocation.subnet in self._requester.unanswered:
            return False
        if self._use_free(allocation, is_last_resort=True):
            return True
        self._requester.begin_second_round(allocation.subnet)
        return False

    def _use_free(self, allocation: PendingAllocation, *, is_last_resort: bool) -> bool:
        cidr = self._pool.use_next_free(allocation, is_last_resort=is_last_resort)
        if cidr is not None:
            self._spare.discard(cidr.address)
            self._emit(Succeeded(allocation.request, cidr))
        return cidr is not None
