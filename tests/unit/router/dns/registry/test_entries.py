from __future__ import annotations

from collections.abc import Mapping

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.registry.entries import (
    EntryIndex,
    Identity,
    NameEntry,
    find_newer,
    is_in_domain,
    merge_entries,
    storage_order,
)

#: Few identities and states, so that they often collide.
_ENTRY = st.builds(
    NameEntry,
    container_id=st.sampled_from(["c1", "c2"]),
    origin=st.sampled_from([PeerName(1), PeerName(2)]),
    address=st.just(7),
    hostname=st.sampled_from(["a.", "A."]),
    version=st.integers(0, 2),
    tombstone=st.sampled_from([0, 5, 6]),
)
_ENTRIES = st.lists(_ENTRY, max_size=8)


@given(_ENTRIES, _ENTRIES, _ENTRIES)
@settings(max_examples=200, deadline=None)
def test_merge_is_commutative_associative_and_idempotent(
    first: list[NameEntry], second: list[NameEntry], third: list[NameEntry]
) -> None:
    both = merge_entries(first, second)
    assert both == merge_entries(second, first)
    assert merge_entries(both.values(), both.values()) == both
    assert merge_entries(both.values(), third) == merge_entries(first, merge_entries(second, third).values())


@given(_ENTRIES, _ENTRIES)
@settings(max_examples=200, deadline=None)
def test_find_newer_returns_exactly_what_changes_the_union(
    known: list[NameEntry], incoming: list[NameEntry]
) -> None:
    before: Mapping[Identity, NameEntry] = merge_entries(known)
    after = merge_entries(known, incoming)
    newer = merge_entries(find_newer(before, incoming))
    assert newer == {identity: entry for identity, entry in after.items() if before.get(identity) != entry}


def test_later_states_supersede_earlier_ones() -> None:
    alive = NameEntry(container_id="c", origin=PeerName(1), address=1, hostname="a.")
    tombstone = alive.tombstoned(100.7)
    assert (tombstone.tombstone, tombstone.version) == (100, 1)
    revived = tombstone.revived()
    assert (revived.tombstone, revived.version) == (0, 2) and revived.revived() is revived
    assert alive.is_superseded_by(tombstone) and tombstone.is_superseded_by(revived)
    assert not revived.is_superseded_by(tombstone)
    assert not revived.is_superseded_by(revived)


def test_maximum_version_is_never_exceeded() -> None:
    highest = (1 << 63) - 1
    entry = NameEntry(container_id="c", origin=PeerName(1), address=1, hostname="a.", version=highest)
    assert entry.tombstoned(5).version == highest


@pytest.mark.parametrize(
    ("name", "is_inside"),
    [
        ("web.weave.local.", True),
        ("WEB.Weave.Local.", True),
        ("weave.local.", True),
        ("a.b.weave.local.", True),
        ("webweave.local.", False),
        ("web.weave.local", False),
        ("example.com.", False),
    ],
)
def test_is_in_domain(name: str, is_inside: bool) -> None:
    assert is_in_domain(name, "weave.LOCAL.") == is_inside


@given(st.lists(_ENTRIES, max_size=5))
@settings(max_examples=100, deadline=None)
def test_index_holds_exactly_the_live_entries(batches: list[list[NameEntry]]) -> None:
    index = EntryIndex()
    states: dict[Identity, NameEntry] = {}
    for batch in batches:
        changed = merge_entries(batch)
        states |= changed
        index.update(changed.values())
    live = [entry for entry in states.values() if entry.is_alive]
    for entry in states.values():
        named = [other for other in live if other.hostname.lower() == entry.hostname.lower()]
        assert list(index.find_name(entry.hostname)) == sorted(named, key=storage_order)
        at_address = [other for other in live if other.address == entry.address]
        assert list(index.find_address(entry.address)) == sorted(at_address, key=storage_order)
    index.discard(live)
    assert not any(index.find_name(entry.hostname) or index.find_address(entry.address) for entry in live)
