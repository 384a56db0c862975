"""Keeps the allocator's operations that cannot be completed at once, and retries them. No I/O.

An operation waits for a ring, for space from another peer, or for a local address to be released. After
anything that may end such a wait, the allocator calls `retry`. A retry for which nothing has changed has no
effect, and sends nothing, because each operation remembers whom it has asked.
"""

from __future__ import annotations

import random
from collections import deque

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.allocation_queue import AllocationQueue
from weave_cli.router.ipam.claim_queue import ClaimQueue
from weave_cli.router.ipam.interfaces import Messenger
from weave_cli.router.ipam.operations import Cancelled, Cause, Outcome, Succeeded


class OperationQueue:
    """All pending operations, and the outcomes of finished ones."""

    def __init__(self, pool: AddressPool, messenger: Messenger, rng: random.Random) -> None:
        self._pool = pool
        self._messenger = messenger
        self.outcomes: deque[Outcome] = deque()
        self._ring_waits: list[int] = []
        self.claims = ClaimQueue(pool, messenger, self.outcomes.append)
        self.allocations = AllocationQueue(pool, messenger, rng, self.outcomes.append, self.claims.spare)

    @property
    def is_waiting(self) -> bool:
        return bool(self._ring_waits or self.claims.pending or self.allocations.pending)

    def wait_for_ring(self, request: int, now: float) -> None:
        self._ring_waits.append(request)
        if not self._pool.has_ring:
            self._messenger.begin_election(now)
        self._finish_ring_waits()

    def cancel(self, request: int) -> None:
        """Drop an operation whose caller has disconnected."""
        self._ring_waits = [waiting for waiting in self._ring_waits if waiting != request]
        self.claims.drop(lambda claim: claim.request == request)
        self.allocations.drop(request)

    def cancel_all(self) -> None:
        """End all operations because this peer has left the mesh."""
        claims = (claim.request for claim in self.claims.pending if claim.request is not None)
        allocations = (allocation.request for allocation in self.allocations.pending)
        self.outcomes.extend(map(Cancelled, (*self._ring_waits, *claims, *allocations)))
        self._ring_waits = []
        self.claims.pending = []
        self.allocations.pending = []

    def on_denied(self, part: Range, source: PeerName) -> None:
        """Handle a peer's denial of a space request. The ring that follows it causes the retry."""
        self.claims.on_denied(part, source)
        self.allocations.on_denied(part)

    def retry(self, now: float, cause: Cause = Cause.CHANGE) -> None:
        """Try all pending operations again, oldest first within each kind.

        Claims precede allocations, which could otherwise take the one address that a claim can use.
        """
        self._finish_ring_waits()
        self.claims.retry(now, cause)
        self.allocations.retry(now, cause)

    def _finish_ring_waits(self) -> None:
        if self._pool.has_ring:
            self.outcomes.extend(Succeeded(request, None) for request in self._ring_waits)
            self._ring_waits = []
