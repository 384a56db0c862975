"""A snapshot of the allocator's state for reports."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.election import Election
from weave_cli.router.ipam.nicknames import Nicknames
from weave_cli.router.ipam.operations import Operations, PendingAllocation, PendingClaim
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.mesh.gossip import PeerDirectory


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
    """active: addresses of the range in use here. quorum, known_nodes: 0 unless an election is running."""

    whole: Range
    default_subnet: Cidr
    active: int
    entries: tuple[RingEntryView, ...]
    is_electing: bool
    is_voter: bool
    quorum: int
    known_nodes: int
    pending_claims: tuple[PendingClaim, ...]
    pending_allocations: tuple[PendingAllocation, ...]


def make_view(
    default_subnet: Cidr,
    pool: AddressPool,
    operations: Operations,
    election: Election,
    nicknames: Nicknames,
    directory: PeerDirectory,
) -> AllocatorView:
    return AllocatorView(
        whole=pool.whole,
        default_subnet=default_subnet,
        active=sum(address in pool.whole for address in pool.allocations.addresses()),
        entries=tuple(_entries(pool.ring, nicknames, directory)),
        is_electing=election.is_running,
        is_voter=election.is_voter,
        quorum=election.quorum,
        known_nodes=election.known_nodes,
        pending_claims=tuple(operations.claims),
        pending_allocations=tuple(operations.allocations),
    )


def _entries(ring: Ring, nicknames: Nicknames, directory: PeerDirectory) -> Iterator[RingEntryView]:
    for index, entry in enumerate(ring.entries):
        for part in sorted(ring.ranges_of(index)):
            yield RingEntryView(
                token=part.start,
                size=part.size,
                peer=entry.peer,
                nickname=nicknames.of(entry.peer),
                is_known=directory.is_known(entry.peer),
                version=entry.version,
            )
