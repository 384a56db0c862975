from __future__ import annotations

import random
from dataclasses import dataclass, field
from typing import Any, cast

from tests.fakes.allocators import FakeJournal
from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_address, parse_cidr
from weave_cli.router.ipam.address_pool import AddressPool, SavedState
from weave_cli.router.ipam.operations import (
    MAX_CLAIM_ATTEMPTS,
    Answered,
    Operations,
    PendingAllocation,
    PendingClaim,
    Refused,
)
from weave_cli.router.ipam.ring import Entry, Ring

US, BIG, SMALL = PeerName(1), PeerName(2), PeerName(3)
SUBNET = parse_cidr("10.0.0.0/24")
WHOLE = SUBNET.network


@dataclass
class FakeSpeaker:
    """Notes what was asked of others."""

    unreachable: set[PeerName] = field(default_factory=set)
    asked: list[tuple[PeerName, Range]] = field(default_factory=list)
    elections: int = 0

    def begin_election(self, now: float) -> None:
        self.elections += 1

    def ask_for_space(self, owner: PeerName, wanted: Range) -> bool:
        if owner in self.unreachable:
            return False
        self.asked.append((owner, wanted))
        return True

    def label(self, peer: PeerName | None) -> str:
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
    """Operations over a ring, with a counter of requests."""

    def __init__(self, ring: Ring | None) -> None:
        self.pool = AddressPool(US, WHOLE, FakeJournal(), SavedState(ring))
        self.messenger = FakeSpeaker()
        self.operations = Operations(US, self.pool, cast(Any, self.messenger), random.Random(1))
        self.count = 0

    def allocate(self, subnet: Cidr = SUBNET) -> int:
        self.count += 1
        pending = PendingAllocation(self.count, f"c{self.count}", subnet, False)
        self.operations.allocate(pending, 0.0)
        return self.count

    def claim(self, text: str, *, early: bool = False) -> int:
        self.count += 1
        pending = PendingClaim(self.count, f"c{self.count}", parse_cidr(text), False, early)
        self.operations.claim(pending, 0.0)
        return self.count

    def events(self) -> list[object]:
        return list(iter(self.operations.next_event, None))


def test_one_question_for_space_serves_all_that_wait_for_a_subnet() -> None:
    host = Host(others_own_all())
    for _ in range(5):
        host.allocate()
    host.operations.retry(0.0)
    assert len(host.messenger.asked) == 1
    assert host.messenger.asked[0][1] == WHOLE


def test_denied_question_goes_to_the_next_peer_and_then_waits_for_the_tick() -> None:
    host = Host(others_own_all())
    host.allocate()
    (first, _) = host.messenger.asked[0]
    host.operations.on_denied(WHOLE, first)
    assert {peer for peer, _ in host.messenger.asked} == {BIG, SMALL}
    host.operations.on_denied(WHOLE, host.messenger.asked[1][0])
    assert len(host.messenger.asked) == 2
    host.operations.tick(5.0)
    assert len(host.messenger.asked) == 3


def test_peers_without_free_space_in_the_subnet_are_not_asked() -> None:
    host = Host(others_own_all(big=0))
    host.allocate(parse_cidr("10.0.0.0/25"))
    assert host.messenger.asked == []
    host.allocate(parse_cidr("10.0.0.128/25"))
    assert host.messenger.asked == [(SMALL, parse_cidr("10.0.0.128/25").network)]


def test_unreachable_peers_are_passed_over() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    host.allocate()
    assert host.messenger.asked == [(SMALL, WHOLE)]


def test_peers_with_more_space_are_asked_more_often() -> None:
    host = Host(others_own_all(big=192, small=10))
    for _ in range(200):
        waiting = host.allocate()
        host.operations.tick(0.0)
        host.operations.cancel(waiting)
    asked = [peer for peer, _ in host.messenger.asked]
    assert asked.count(BIG) > 3 * asked.count(SMALL) > 0


def test_denied_subnet_fails_no_claim_inside_it() -> None:
    host = Host(others_own_all())
    host.allocate()
    claim = host.claim("10.0.0.200/24")
    host.operations.on_denied(WHOLE, BIG)
    assert host.events() == []
    address = parse_address("10.0.0.200")
    host.operations.on_denied(Range(address, address + 1), SMALL)
    assert host.events() == []
    host.operations.on_told(BIG)
    assert host.events() == []
    host.operations.on_told(SMALL)
    assert host.events() == [
        Refused(claim, "Unable to claim: address 10.0.0.200/24 is owned by other peer peer 3")
    ]


def test_claim_asks_once_until_the_tick_and_counts_one_failure_for_each() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    claim = host.claim("10.0.0.9/24")
    for attempt in range(1, MAX_CLAIM_ATTEMPTS):
        host.operations.retry(0.0)
        host.operations.retry(0.0)
        assert host.events() == []
        assert host.operations.claims[0].failed_attempts == attempt
        host.operations.tick(0.0)
    assert host.events() == [
        Refused(
            claim,
            "Unable to claim: address 10.0.0.9/24 is owned by other peer peer 2"
            " - unknown relay destination: 00:00:00:00:00:02",
        )
    ]


def test_claim_that_was_sent_has_not_failed() -> None:
    host = Host(others_own_all())
    host.claim("10.0.0.9/24")
    for _ in range(2 * MAX_CLAIM_ATTEMPTS):
        host.operations.tick(0.0)
    assert host.events() == []
    assert len(host.messenger.asked) == 1 + 2 * MAX_CLAIM_ATTEMPTS


def test_hasty_claim_that_fails_later_is_only_logged() -> None:
    host = Host(None)
    hasty = host.claim("10.0.0.10/24", early=True)
    host.pool.divide([US])
    host.pool.use("first", parse_cidr("10.0.0.10/24"), is_container=False)
    host.operations.on_gained(0.0)
    assert host.events() == [Answered(hasty, parse_cidr("10.0.0.10/24"))]
    assert not host.operations.is_waiting


def test_repeated_hasty_claims_wait_as_one() -> None:
    host = Host(others_own_all())
    host.messenger.unreachable = {BIG}
    for number in range(3):
        pending = PendingClaim(number, "10.0.0.10", parse_cidr("10.0.0.10/24"), False, True)
        host.operations.claim(pending, 0.0)
    assert len(host.events()) == 3
    assert len(host.operations.claims) == 1


def test_waits_end_in_the_order_ring_claims_allocations() -> None:
    host = Host(None)
    allocation = host.allocate()
    claim = host.claim("10.0.0.1/24")
    host.operations.wait_for_ring(77, 0.0)
    host.pool.divide([US])
    host.operations.on_gained(0.0)
    assert host.events() == [
        Answered(77, None),
        Answered(claim, parse_cidr("10.0.0.1/24")),
        Answered(allocation, parse_cidr("10.0.0.2/24")),
    ]


def test_address_of_a_stopped_container_goes_to_a_request_for_this_very_one() -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=256)]))
    address = parse_address("10.0.0.7")
    only = Range(address, address + 1)

    def claim(owner: str, *, has_stopped: bool = False) -> object:
        host.operations.claim(
            PendingClaim(1, owner, parse_cidr("10.0.0.7/24"), has_stopped, no_error_on_unknown=False), 0.0
        )
        return type(host.operations.next_event())

    for _ in range(2):  # it starts, stops, and starts again
        assert claim("10.0.0.7") is Answered
        host.operations.release_spare(only)
        assert claim("another") is Refused
        assert claim("10.0.0.7", has_stopped=True) is Answered
    host.operations.release_spare(WHOLE)
    assert not host.pool.is_free(address), "others may have any other address"
    host.operations.release_spare(only)
    assert host.pool.is_free(address)
    assert claim("10.0.0.7", has_stopped=True) is Answered
    assert claim("another") is Answered
    host.operations.release_spare(only)
    assert host.pool.allocations.owner_of(address) == "another"


def test_removed_container_leaves_no_trace_on_its_address() -> None:
    host = Host(Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=256)]))
    cidr = parse_cidr("10.0.0.7/24")

    def claim(owner: str) -> object:
        host.operations.claim(PendingClaim(1, owner, cidr, True, False), 0.0)
        return type(host.events()[0])

    assert claim("10.0.0.7") is Answered
    host.pool.release("10.0.0.7", cidr)
    assert claim("attached") is Answered
    assert claim("another") is Refused
    host.operations.release_spare(Range(cidr.address, cidr.address + 1))
    assert host.pool.allocations.owner_of(cidr.address) == "attached"
