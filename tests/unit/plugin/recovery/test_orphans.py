"""How long something must look dead before it is."""

from __future__ import annotations

from weave_cli.plugin.recovery.orphans import Orphans, OrphanTracker

FOUND = Orphans(endpoints=frozenset({"e"}), named=frozenset({"c"}))
NOTHING = Orphans()


def test_each_kind_is_removed_after_its_own_time() -> None:
    book = OrphanTracker(longest_s=60)
    assert book.next_due() is None
    assert book.update(FOUND, began=99, ended=100) == NOTHING
    assert book.next_due() == 120
    assert book.update(FOUND, began=119.9, ended=121) == NOTHING
    assert book.update(FOUND, began=120, ended=121) == Orphans(endpoints=frozenset({"e"}))
    assert book.next_due() == 130
    # What is still there although it was removed is suspected anew.
    assert book.update(FOUND, began=130, ended=131) == Orphans(named=frozenset({"c"}))
    assert book.next_due() == 151


def test_reappearing_owner_restarts_the_clock() -> None:
    book = OrphanTracker(longest_s=60)
    book.update(FOUND, began=0, ended=0)
    book.update(NOTHING, began=10, ended=10)
    assert book.next_due() is None
    assert book.update(FOUND, began=40, ended=40) == NOTHING
    book.reset()
    assert book.update(FOUND, began=80, ended=80) == NOTHING


def test_removal_time_is_capped() -> None:
    book = OrphanTracker(longest_s=2)
    book.update(FOUND, began=0, ended=0)
    assert book.update(FOUND, began=2, ended=2) == FOUND
