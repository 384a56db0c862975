"""A snapshot of the allocator's state, for reports."""

from __future__ import annotations

from dataclasses import dataclass

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.operations import PendingAllocation, PendingClaim
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.ipam.ring_peers import RingPeers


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
    """The state of the ring, the election and the pending requests."""

    whole: Range
    default_subnet: Cidr
    #: The number of addresses of the range that are in use here.
    active: int
    entries: tuple[RingEntryView, ...]
    is_electing: bool
    is_voter: bool
    is_waiting_for_peer: bool
    #: This and `known_nodes` are 0 unless an election is running.
    quorum: int
    known_nodes: int
    pending_claims: tuple[PendingClaim, ...]
    pending_allocations: tuple[PendingAllocation, ...]


def list_entries(ring: Ring, peers: RingPeers) -> tuple[RingEntryView, ...]:
    return tuple(
        RingEntryView(
            token=part.start,
            size=part.size,
            peer=entry.peer,
            nickname=peers.nicknames.of(entry.peer),
            is_known=peers.is_known(entry.peer),
            version=entry.version,
        )
        for index, entry in enumerate(ring.entries)
        for part in sorted(ring.ranges_of(index))
    )
