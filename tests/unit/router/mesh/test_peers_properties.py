from __future__ import annotations

import random
from dataclasses import replace
from functools import partial

from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.peers import MAX_VERSION, Peer, PeerTable, TopologyLink

US = PeerName(9)
OURSELVES = Peer(name=US, nickname="us", uid=50, version=3)


def make_peer(name: int, version: int, uid: int, *, has_short_id: bool = True) -> Peer:
    """A peer's description, which is fully determined by its version and UID."""
    links = tuple(
        TopologyLink(
            remote=PeerName(remote), address=f"10.0.0.{remote}:6783", outbound=True, established=bool(uid & 1)
        )
        for remote in range(1, 9)
        if (name * 31 + version * 7 + uid) >> (remote % 5) & 1 and remote != name
    )
    return Peer(
        name=PeerName(name),
        nickname=f"host{name}-{version}",
        uid=uid,
        version=version,
        # Routers that knew a peer before it had a short ID describe it without one.
        short_id=name * 8 + version if has_short_id else None,
        links=links,
    )


PEERS = st.builds(
    make_peer,
    st.integers(1, 4),
    st.integers(0, 3),
    st.integers(1, 3),
    has_short_id=st.booleans(),
)
UPDATES = st.lists(st.lists(PEERS, max_size=5), max_size=5)


def table_of(*updates: list[Peer]) -> PeerTable:
    table = PeerTable(OURSELVES)
    for update in updates:
        table.apply(update)
    return table


def content(table: PeerTable) -> set[Peer]:
    return {peer for peer in table}


@given(UPDATES, st.randoms(use_true_random=False))
def test_order_of_updates_does_not_matter(updates: list[list[Peer]], rng: random.Random) -> None:
    shuffled = list(updates)
    rng.shuffle(shuffled)
    first, second = table_of(*updates), table_of(*shuffled)
    assert first.names == second.names
    assert all(first[name] == second[name] for name in first.names)


@given(UPDATES)
def test_one_update_equals_several_small_ones(updates: list[list[Peer]]) -> None:
    together = table_of([peer for update in updates for peer in update])
    assert content(together) == content(table_of(*updates))


@given(UPDATES)
def test_known_descriptions_are_no_improvement(updates: list[list[Peer]]) -> None:
    table = table_of(*updates)
    before = content(table)
    for update in updates:
        assert table.apply(update).improved == frozenset()
    assert content(table) == before


@given(UPDATES)
def test_versions_never_decrease(
    updates: list[list[Peer]],
) -> None:
    table = PeerTable(OURSELVES)
    for update in updates:
        before = {peer.name: peer for peer in table}
        applied = table.apply(update)
        assert applied.received == {peer.name for peer in update}
        changed = {name for name in table.names if table[name] != before.get(name)}
        placeholders = {name for name in table.names - before.keys() if table[name] == Peer(name=name)}
        assert applied.improved == changed - placeholders
        for name, peer in before.items():
            assert (table[name].version, table[name].uid) >= (peer.version, peer.uid)


@given(st.integers(0, MAX_VERSION), st.integers(0, 100))
def test_updates_never_change_our_own_entry(version: int, uid: int) -> None:
    table = PeerTable(OURSELVES)
    applied = table.apply([replace(make_peer(1, 1, 1), name=US, version=version, uid=uid)])
    assert table[US] == OURSELVES
    is_old_self = uid != OURSELVES.uid and OURSELVES.version <= version < MAX_VERSION
    assert applied.stale_self == (version if is_old_self else None)


@given(UPDATES)
def test_uid_changes_counts_exactly_the_changes_of_names_and_uids(updates: list[list[Peer]]) -> None:
    table = PeerTable(OURSELVES)
    links = make_peer(US, 1, 1).links
    steps = [partial(table.apply, update) for update in updates]
    steps += [partial(table.put, replace(OURSELVES, links=links[:count])) for count in (2, 0)]
    for step in (*steps, table.collect):
        before, count = {peer.name: peer.uid for peer in table}, table.uid_changes
        step()
        if before != {peer.name: peer.uid for peer in table}:
            assert table.uid_changes != count
        elif step not in steps[: len(updates)]:  # an update may change a UID and change it back
            assert table.uid_changes == count


def test_a_new_version_of_a_peer_is_no_change_of_uids() -> None:
    table = table_of([replace(make_peer(1, 1, 1), links=())])
    count = table.uid_changes
    assert table.apply([replace(make_peer(1, 2, 1), links=())]).improved
    assert table.uid_changes == count
