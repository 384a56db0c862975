"""The calls between parts of the allocator that need each other, and so cannot both import the other."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Protocol

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.reserve_policy import Demand
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_peers import RingPeers
from weave_cli.router.ipam.ring_sender import RingSender


class Messenger(Protocol):
    """The view that operations and space requests have of the allocator."""

    lease: LeaseGuard
    peers: RingPeers
    sender: RingSender

    @property
    def is_waiting_for_peer(self) -> bool: ...
    def may_allocate(self) -> bool: ...
    def blocked_reason(self) -> str | None: ...
    def begin_election(self, now: float) -> None: ...


class Coordinator(Messenger, Protocol):
    """The view that ring_exchange.py and departures.py have of the allocator."""

    pool: AddressPool
    merging: MergeGuard
    reserves: ReserveKeeper

    def follow_up(self, now: float) -> None: ...


class LeaseGuard(Protocol):
    """The allocator's view of leases/. While a host is ephemeral, voters decide who gets its addresses."""

    listener: LeaseListener
    #: Whether this host has been ephemeral since the router started. If so, it rejoins by itself.
    was_ephemeral: bool

    @property
    def is_ephemeral(self) -> bool: ...
    @property
    def is_busy(self) -> bool: ...
    def may_allocate(self) -> bool: ...
    def refusal(self) -> str | None: ...
    def request_grant(self, wanted: Range, requester: PeerName, now: float) -> bool:
        """Queue a space request; False if the voters are out of reach."""

    def leave(self, now: float) -> None: ...
    def remove(self, host: PeerName, now: float) -> bool:
        """Begin a takeover; False if the host is not ephemeral. Raises RouterError."""

    def is_removed(self, host: PeerName) -> bool: ...
    def wake(self, now: float) -> None: ...
    def ring_replaced(self, now: float) -> None: ...


class LeaseListener(Protocol):
    """Receives lease events. Its methods must not run the pump."""

    def on_removing(self, host: PeerName) -> None:
        """Handle the removal of an ephemeral host that owns nothing. It is still in `Leases.hosts`."""

    def on_lapsed(self, missing: Set[PeerName]) -> None:
        """Handle this host's failure to reach these voters in time. Called repeatedly while that lasts."""

    def on_rejoined(self) -> None:
        """Handle this host's return to the mesh: it allocates again, or has given up addresses."""

    def on_address_lost(self, owner: str, cidr: Cidr) -> None:
        """Handle an address that is in use both here and on the host that now owns it."""


class MergeGuard(Protocol):
    """The allocator's view of merge/. During a vote, addresses are neither allocated nor granted."""

    @property
    def is_voting(self) -> bool: ...
    @property
    def is_leader_away(self) -> bool: ...
    def abort(self, now: float) -> None: ...
    def on_rival_ring(self, ring: Ring, sender: PeerName | None, now: float) -> None: ...


class ReserveKeeper(Protocol):
    """The allocator's view of reserves.py, which shares its channel and its timer."""

    def networks_changed(self, now: float) -> None: ...
    def expect_share(self, donor: PeerName) -> None: ...
    def on_request(
        self, requester: PeerName, window: Range, demands: Mapping[Cidr, Demand], now: float
    ) -> None: ...
    def on_denied(self, donor: PeerName, part: Range) -> None: ...
    def on_ring_update(self, donor: PeerName) -> None: ...
    def wake(self, now: float) -> None: ...
    def next_wake(self) -> float | None: ...
    def on_wake(self, now: float) -> None: ...
