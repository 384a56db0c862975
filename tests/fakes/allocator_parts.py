"""Stand-ins for the allocator's parts. With them, it behaves like a router that lacks the feature.

A test that needs a real part assigns it to the allocator.
"""

from __future__ import annotations

from collections.abc import Mapping

from weave_cli.base.connection_failures import PeerRejectedError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.interfaces import LeaseListener
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_merge import seed_mismatch


class NoLease:
    """A permanent host that knows no ephemeral one."""

    listener: LeaseListener
    was_ephemeral = is_ephemeral = is_busy = False

    def may_allocate(self) -> bool:
        return True

    def refusal(self) -> None:
        return None

    def request_grant(self, wanted: Range, requester: PeerName, now: float) -> bool:
        raise AssertionError("a permanent host grants without voters")

    def remove(self, host: PeerName, now: float) -> bool:
        return False

    def is_removed(self, host: PeerName) -> bool:
        return False

    def leave(self, now: float) -> None: ...
    def wake(self, now: float) -> None: ...
    def ring_replaced(self, now: float) -> None: ...


class NoMerging:
    """Rejects the ring of another mesh."""

    is_voting = is_leader_away = False

    def __init__(self, allocator: Allocator) -> None:
        self._allocator = allocator

    def on_rival_ring(self, ring: Ring, sender: PeerName | None, now: float) -> None:
        ring.check()
        raise PeerRejectedError(seed_mismatch(self._allocator.ring, ring))

    def abort(self, now: float) -> None: ...


class NoReserves:
    """Takes no reserves, and serves a request for them like any other request for space."""

    def __init__(self, allocator: Allocator) -> None:
        self._allocator = allocator

    def on_request(
        self, requester: PeerName, window: Range, demands: Mapping[Cidr, Demand], now: float
    ) -> None:
        self._allocator._operations.claims.release_spare(window)
        self._allocator.exchange._donor.serve(window, requester, now, is_for_reserve=True)

    def next_wake(self) -> None:
        return None

    def networks_changed(self, now: float) -> None: ...
    def expect_share(self, donor: PeerName) -> None: ...
    def on_denied(self, donor: PeerName, part: Range) -> None: ...
    def on_ring_update(self, donor: PeerName) -> None: ...
    def wake(self, now: float) -> None: ...
    def on_wake(self, now: float) -> None: ...


def build_stand_ins(allocator: Allocator) -> tuple[NoLease, NoMerging, NoReserves]:
    return NoLease(), NoMerging(allocator), NoReserves(allocator)
