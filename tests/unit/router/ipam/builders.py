"""Test objects shared by the tests of the ring and of pending operations."""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from typing import Any, cast

from tests.fakes.allocator_parts import NoLease
from tests.fakes.allocators import FakeJournal
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.net.addresses import Cidr, Range, parse_address, parse_cidr
from weave_cli.router.ipam.address_pool import AddressPool, SavedState
from weave_cli.router.ipam.operation_queue import OperationQueue
from weave_cli.router.ipam.operations import PendingAllocation, PendingClaim
from weave_cli.router.ipam.ring import Entry, Ring

US, BIG, SMALL = PeerName(1), PeerName(2), PeerName(3)
SUBNET = parse_cidr("10.0.0.0/24")
WHOLE = SUBNET.network


@dataclass
class FakeMessenger:
    """Records space requests and elections."""

    unreachable: set[PeerName] = field(default_factory=set)
    asked: list[tuple[PeerName, Range]] = field(default_factory=list)
    elections: int = 0
    is_waiting_for_peer: bool = False
    blocked: str | None = None
    lease: Any = field(default_factory=NoLease)

    def __post_init__(self) -> None:
        self.peers = self.sender = self

    def blocked_reason(self) -> str | None:
        return self.blocked

    def may_allocate(self) -> bool:
        return True

    def is_reachable(self, peer: PeerName) -> bool:
        return peer not in self.unreachable

    def begin_election(self, now: float) -> None:
        self.elections += 1

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        if owner in self.unreachable:
            return False
        self.asked.append((owner, wanted))
        return True

    def label(self, peer: PeerName) -> str:
        return f"peer {peer}"


def others_own_all(*, big: int = 192, small: int = 64) -> Ring:
    return Ring(
        WHOLE,
        [
            Entry(token=WHOLE.start, peer=BIG, free=big),
            Entry(token=WHOLE.start + 192, peer=SMALL, free=small),
        ],
    )


class Host:
    """Operations over a ring, with a request counter."""

    def __init__(self, ring: Ring | None) -> None:
        self.pool = AddressPool(US, WHOLE, FakeJournal(), SavedState(ring))
        self.messenger = FakeMessenger()
        self.operations = OperationQueue(self.pool, cast(Any, self.messenger), random.Random(1))
        self.count = 0

    def allocate(self, subnet: Cidr = SUBNET) -> int:
        self.count += 1
        pending = PendingAllocation(self.count, f"c{self.count}", subnet, is_container=False)
        self.operations.allocations.add(pending, 0.0)
        return self.count

    def claim(self, text: str, *, early: bool = False) -> int:
        self.count += 1
        pending = PendingClaim(
            self.count, f"c{self.count}", parse_cidr(text), is_container=False, is_in_use=early
        )
        self.operations.claims.add(pending, 0.0)
        return self.count

    def events(self) -> list[object]:
        events: list[object] = list(self.operations.outcomes)
        self.operations.outcomes.clear()
        return events


def entries(raw: list[dict[str, Any]]) -> list[Entry]:
    """Ring entries from their form in tests/vectors."""
    return [
        Entry(
            token=parse_address(entry["Token"]),
            peer=parse_peer_name(entry["Peer"]),
            version=entry["Version"],
            free=entry["Free"],
        )
        for entry in raw
    ]
