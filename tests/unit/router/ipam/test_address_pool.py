from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeJournal
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range, parse_cidr
from weave_cli.router.ipam.address_pool import AddressPool, OwnedAddresses, SavedState
from weave_cli.router.ipam.ring import Entry, Ring

US, OTHER = PeerName(1), PeerName(2)
WHOLE = parse_cidr("10.0.0.0/24").network
MIDDLE = WHOLE.start + 128


def halves(**changes: PeerName) -> Ring:
    """By default we own the lower half and the other peer owns the upper half."""
    lower, upper = changes.get("lower", US), changes.get("upper", OTHER)
    return Ring(
        WHOLE, [Entry(token=WHOLE.start, peer=lower, free=128), Entry(token=MIDDLE, peer=upper, free=128)]
    )


def cidr(number: int) -> Cidr:
    return Cidr(WHOLE.start + number, 24)


def load(saved: SavedState, journal: FakeJournal | None = None, whole: Range = WHOLE) -> AddressPool:
    return AddressPool(US, whole, journal or FakeJournal(), saved)


def test_state_of_another_range_is_discarded() -> None:
    journal = FakeJournal(owned={cidr(1).address: ("c", cidr(1), True)})
    saved = SavedState(halves(), {"c": OwnedAddresses(True, [cidr(1), parse_cidr("192.168.0.1/24")])})
    pool = load(saved, journal, parse_cidr("10.1.0.0/24").network)
    assert not pool.has_ring
    assert pool.allocations.all() == {}
    journal.commit()
    assert journal.committed.ring == Ring(parse_cidr("10.1.0.0/24").network)
    assert journal.committed.holdings == {}


def test_stored_addresses_that_the_ring_gives_to_others_are_dropped() -> None:
    journal = FakeJournal(owned={cidr(200).address: ("gone", cidr(200), True)})
    saved = SavedState(
        halves(), {"gone": OwnedAddresses(True, [cidr(200)]), "c": OwnedAddresses(True, [cidr(1), cidr(201)])}
    )
    pool = load(saved, journal)
    assert pool.allocations.all() == {"c": [cidr(1)]}
    assert journal.owned == {}


def test_stored_addresses_without_a_ring_are_kept_only_outside_the_range() -> None:
    outside = parse_cidr("192.168.0.1/24")
    pool = load(SavedState(None, {"c": OwnedAddresses(False, [cidr(1), outside])}))
    assert pool.allocations.all() == {"c": [outside]}


def test_addresses_outside_the_range_leave_the_ring_alone() -> None:
    pool = load(SavedState(halves()))
    before = list(pool.ring.entries)
    outside = parse_cidr("192.168.0.1/24")
    pool.use("c", outside, is_container=False)
    assert pool.allocations.owner_of(outside.address) == "c"
    pool.release("c", outside)
    assert pool.ring.entries == before


def test_address_in_use_after_a_lost_range_is_not_a_conflict() -> None:
    """An old journal has no token after the granted range; Go routers check up to their next token."""
    pool = load(SavedState(halves(), {"c": OwnedAddresses(True, [cidr(100)])}))
    theirs = halves()
    theirs.entries[0] = Entry(token=WHOLE.start, peer=OTHER, version=9, free=32)
    theirs.entries.insert(1, Entry(token=WHOLE.start + 32, peer=US, version=1, free=95))
    assert pool.merge(theirs).updated
    assert pool.ring.owner_of(WHOLE.start + 31) == OTHER
    assert not pool.has_free(Range(WHOLE.start + 31, WHOLE.start + 32))
    assert pool.has_free(Range(WHOLE.start + 33, WHOLE.start + 34))
    assert pool.ring.owner_of(WHOLE.start + 100) == US


def test_loss_of_a_wrapped_range_is_a_conflict() -> None:
    """A token before our first one takes addresses that our last entry owns by wrapping around."""
    wrapped = Ring(WHOLE, [Entry(token=WHOLE.start + 64, peer=US, free=256)])
    pool = load(SavedState(wrapped, {"c": OwnedAddresses(True, [cidr(1)])}))
    theirs = Ring(
        WHOLE,
        [Entry(token=WHOLE.start, peer=OTHER, free=64), Entry(token=WHOLE.start + 64, peer=US, free=192)],
    )
    with pytest.raises(RemoteProtocolError, match=r"takes 10\.0\.0\.0-10\.0\.0\.63 away"):
        pool.merge(theirs)


def test_leaving_without_an_heir_is_not_saved() -> None:
    journal = FakeJournal()
    pool = load(SavedState(halves(upper=US)), journal)
    journal.commit()
    pool.hand_over(None)
    assert pool.ring.owners() == [UNKNOWN_PEER]
    assert not pool.has_free(Range(WHOLE.start + 1, WHOLE.start + 2))
    before = journal.committed
    journal.commit()
    assert journal.committed == before


def test_ranges_without_an_owner_can_be_taken_over() -> None:
    pool = load(SavedState(halves(upper=UNKNOWN_PEER)))
    assert pool.take_over(UNKNOWN_PEER) == 128
    assert pool.has_free(Range(WHOLE.end - 1, WHOLE.end))
