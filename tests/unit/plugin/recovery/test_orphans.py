"""How long a resource must appear orphaned before it is removed."""

from __future__ import annotations

from weave_cli.plugin.recovery.orphans import Orphans, OrphanTracker

ORPHANS = Orphans(endpoints=frozenset({"e"}), named=frozenset({"c"}))
NOTHING = Orphans()


def test_each_kind_is_removed_after_its_own_time() -> None:
    tracker = OrphanTracker(longest_s=60)
    assert tracker.next_due() is None
    assert tracker.update(ORPHANS, began=99, ended=100) == NOTHING
    assert tracker.next_due() == 120
    assert tracker.update(ORPHANS, began=119.9, ended=121) == NOTHING
    assert tracker.update(ORPHANS, began=120, ended=121) == Orphans(endpoints=frozenset({"e"}))
    assert tracker.next_due() == 130
    # A resource that still exists after its removal is tracked again from the start.
    assert tracker.update(ORPHANS, began=130, ended=131) == Orphans(named=frozenset({"c"}))
    assert tracker.next_due() == 151


def test_reappearing_owner_restarts_the_clock() -> None:
    tracker = OrphanTracker(longest_s=60)
    tracker.update(ORPHANS, began=0, ended=0)
    tracker.update(NOTHING, began=10, ended=10)
    assert tracker.next_due() is None
    assert tracker.update(ORPHANS, began=40, ended=40) == NOTHING
    tracker.reset()
    assert tracker.update(ORPHANS, began=80, ended=80) == NOTHING


def test_removal_time_is_capped() -> None:
    tracker = OrphanTracker(longest_s=2)
    tracker.update(ORPHANS, began=0, ended=0)
    assert tracker.update(ORPHANS, began=2, ended=2) == ORPHANS
