"""Passes on the ranges of a host that leaves the mesh: this one, or another that is removed. No I/O."""

from __future__ import annotations

from collections.abc import Callable

from weave_cli.base.errors import RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.interfaces import Coordinator
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.operations import Cause
from weave_cli.router.ipam.ring import Ring


class Departures:
    """Carries out `weave reset` and `weave rmpeer` for the allocator."""

    def __init__(self, allocator: Coordinator, operations: OperationQueue, election: Election) -> None:
        self._allocator = allocator
        self._pool = allocator.pool
        self._peers = allocator.peers
        self._sender = allocator.sender
        self._operations = operations
        self._election = election
        self.has_left = False
        self._has_handed_over = False

    def leave(self, now: float) -> None:
        """Hand over all our ranges to another peer and stop allocating.

        Nothing is handed over after a takeover, or if this host is a copy: the ranges belong to others.
        The same applies while a vote on a merge is open, because the heir may not be bound by it.
        """
        self.has_left = True
        self._operations.cancel_all()
        self._allocator.merging.abort(now)
        self._election.end()
        if self._allocator.lease.is_ephemeral:
            self._allocator.lease.leave(now)
        else:
            self._hand_over()

    def _hand_over(self) -> None:
        if (
            self._pool.has_ring
            and self._allocator.blocked_reason() is None
            and not self._allocator.merging.is_voting
        ):
            heir = self._peers.choose_heir()
            self._pool.hand_over(heir)
            self._has_handed_over = True
            if heir is not None:
                self._sender.broadcast_state()

    def on_ring_update(self) -> None:
        if self._has_handed_over and self._pool.ring.owned_by(self._pool.us):
            self._hand_over()  # a grant has crossed our handover

    def take_over(self, name_or_nickname: str, now: float, *, find_refusal: Callable[[PeerName], str]) -> int:
        """Take over a dead peer's ranges. Returns the number of addresses gained; 0 for this or no peer.

        Raises RouterError if the peer is in the mesh: its addresses may be in use, and a Go router that
        loses unused ranges this way crashes (docs/protocol/addresses.md#merging-rings). Also raises if the
        peer is running but cannot connect; find_refusal returns the reason, or an empty string.

        After a power cut, a peer is in the mesh until its connections time out, which takes up to a minute.
        The ranges of an ephemeral peer are gained later, when its voters have agreed.
        """
        peer = self._peers.find_to_remove(name_or_nickname)
        if peer is None or peer == self._pool.us or self.has_left:
            return 0
        if self._peers.is_known(peer) and self._pool.ring.owned_by(peer):
            raise RouterError(
                f"{self._peers.label(peer)} is in the mesh, and its addresses may be in use: "
                "reset or stop it first, and wait until 'weave status peers' no longer lists it"
            )
        if refusal := find_refusal(peer):
            raise RouterError(
                f"the addresses of {self._peers.label(peer)} may be in use: a router runs at its address,"
                f" but cannot connect: {refusal}"
            )
        if self._allocator.lease.remove(peer, now):
            return 0
        gained = self._pool.take_over(peer)
        if gained:
            self._sender.broadcast_state()
            self._operations.retry(now, Cause.GAIN)
        return gained

    def plan_handover(self, jump: int) -> Ring | None:
        """The change to the ring with which an ephemeral host leaves, once its voters have agreed."""
        heir = self._peers.choose_heir()
        if heir is None or self._allocator.merging.is_voting:
            return None
        return self._pool.ring.plan_transfer(self._pool.us, heir, jump)
