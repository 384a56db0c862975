"""A host that was removed while it ran, and has granted a part of its range to a third host meanwhile."""

from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeJournal
from tests.unit.router.ipam.builders import BIG, SMALL, SUBNET, US, WHOLE
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.address_pool import AddressPool, SavedState
from weave_cli.router.ipam.operations import PendingAllocation
from weave_cli.router.ipam.ring import Entry, Ring


def test_it_can_rejoin_although_the_heir_has_counted_the_whole_range_as_free() -> None:
    before = Ring(WHOLE, [Entry(token=WHOLE.start, peer=US, free=WHOLE.size)])
    heirs = Ring(WHOLE, before.entries)
    heirs.transfer(US, BIG)
    pool = AddressPool(US, WHOLE, FakeJournal(), SavedState(before))
    used = pool.use_next_free(PendingAllocation(1, "web", SUBNET, is_container=True))
    assert pool.donate(Range(WHOLE.start + 128, WHOLE.end), SMALL)

    with pytest.raises(RemoteProtocolError):
        pool.merge(heirs)
    assert pool.accept_takeover() == [("web", used, True)]
    pool.ring.check()
