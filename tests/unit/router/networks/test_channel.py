from __future__ import annotations

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.unit.router.networks.nodes import Node
from tests.unit.router.networks.updates import NOW, US, A, B, encode_update
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.network_definition import MAX_NETWORKS, MAX_VERSION, TOMBSTONE_S, Definition
from weave_cli.router.networks.messages import NetworkUpdate, Presence, decode_update


@pytest.fixture
def node() -> Node:
    return Node()


def test_our_isolated_networks_are_announced_once_per_change(node: Node) -> None:
    node.channel.set_ours([], NOW)
    node.channel.set_ours([7], NOW)
    node.channel.set_ours([7], NOW + 1)
    node.channel.set_ours([7, 8], NOW)
    assert [update.peers[US].vnis for update in node.recorder.updates] == [{7}, {7, 8}]
    first, second = (update.peers[US].version for update in node.recorder.updates)
    assert second > first


def test_updates_are_merged_and_relayed_once(node: Node) -> None:
    relayed = node.channel.on_gossip(encode_update(a=(1, {7}), b=(5, {7, 8})), NOW)
    assert relayed is not None and set(relayed.peers) == {A, B}
    assert node.channel.members() == {7: {A, B}, 8: {B}}
    assert node.channel.on_broadcast(A, encode_update(a=(1, {9}), b=(4, set())), NOW) is None
    relayed = node.channel.on_broadcast(A, encode_update(a=(2, set()), b=(4, set())), NOW)
    assert relayed is not None and set(relayed.peers) == {A}
    assert node.channel.members() == {7: {B}, 8: {B}}
    assert node.changes == 2


def test_unknown_peers_are_ignored(node: Node) -> None:
    assert node.channel.on_gossip(encode_update(unknown=(1, {7})), NOW) is None
    assert node.channel.members() == {} and node.channel.complete_state(NOW) is None


def test_peers_that_left_are_forgotten(node: Node) -> None:
    node.channel.on_gossip(encode_update(a=(1, {7})), NOW)
    node.channel.peers_forgotten([A, B])
    assert node.channel.members() == {}
    assert node.changes == 2


def test_entry_from_an_earlier_run_is_overridden(node: Node) -> None:
    node.channel.set_ours([7], NOW)
    node.channel.on_gossip(encode_update(us=(10**15, {1, 2})), NOW)
    assert node.recorder.updates[-1].peers[US] == Presence(10**15 + 1, frozenset({7}))
    fresh = Node()
    fresh.channel.on_gossip(encode_update(us=(10**15, {1, 2})), NOW)
    assert fresh.recorder.updates[-1].peers[US] == Presence(10**15 + 1, frozenset())


def test_updates_stay_valid_at_the_highest_version(node: Node) -> None:
    last = Definition(version=MAX_VERSION, subnet="10.32.8.0/24")
    node.channel.set_ours([7], NOW)
    node.channel.on_gossip(encode_update(us=(MAX_VERSION, {1})), NOW)
    node.channel.on_gossip(NetworkUpdate({}, {"shop": last}).encode(NOW), NOW)
    node.channel.set_ours([7, 8], NOW)
    node.channel.define("shop", replace(last, is_removed=True), NOW)
    assert node.channel.holders(8) == {US}
    for update in node.recorder.updates:
        assert decode_update(update.encode(NOW)) == update, "receivers accept it"


def test_pending_updates_are_merged_by_version() -> None:
    older, newer = Presence(1, frozenset({1})), Presence(2, frozenset({2}))
    for first, second in (({A: older}, {A: newer, B: older}), ({A: newer, B: older}, {A: older})):
        assert NetworkUpdate(first).merge(NetworkUpdate(second)).peers == {A: newer, B: older}


def test_large_update_is_split() -> None:
    vnis = frozenset(range(60_000))
    whole = NetworkUpdate({PeerName(number): Presence(1, vnis) for number in range(1, 21)})
    parts = whole.split()
    assert all(len(part.encode(NOW)) < 8 << 20 for part in parts) and len(parts) > 1
    merged = parts[0]
    for part in parts[1:]:
        merged = merged.merge(part)
    assert merged == whole
    assert NetworkUpdate({A: Presence(1, vnis)}).split() == (NetworkUpdate({A: Presence(1, vnis)}),)


_ROWS = st.dictionaries(
    st.integers(1, 2**48 - 1).map(PeerName),
    st.builds(Presence, st.integers(0, 2**63 - 1), st.frozensets(st.integers(0, 2**24 - 1))),
)


@given(_ROWS)
def test_update_round_trip(rows: dict[PeerName, Presence]) -> None:
    assert decode_update(NetworkUpdate(rows).encode(NOW)).peers == rows


@given(_ROWS, _ROWS, _ROWS)
def test_merge_is_independent_of_order(
    first: dict[PeerName, Presence], second: dict[PeerName, Presence], third: dict[PeerName, Presence]
) -> None:
    updates = [NetworkUpdate(rows) for rows in (first, second, third)]
    left = updates[0].merge(updates[1]).merge(updates[2])
    right = updates[0].merge(updates[1].merge(updates[2]))
    assert left == right == left.merge(updates[1])
    assert {name: row.version for name, row in left.peers.items()} == {
        name: row.version for name, row in updates[2].merge(updates[1]).merge(updates[0]).peers.items()
    }


def test_unknown_keys_are_ignored() -> None:
    assert decode_update(b'{"peers":{},"more":[1]}').peers == {}
    assert decode_update(b"{}").peers == {}


@pytest.mark.parametrize(
    "text",
    [
        "[]",
        '{"peers":[]}',
        '{"peers":{"7a4200000001":[1]}}',
        '{"peers":{"7a4200000001":[-1,[]]}}',
        '{"peers":{"7a4200000001":[true,[]]}}',
        '{"peers":{"7a4200000001":[1,["b198f"]]}}',
        '{"peers":{"7a4200000001":[1,[17]]}}',
        '{"peers":{"000000000000":[1,[]]}}',
        '{"peers":{"7A4200000001":[1,[]]}}',
        '{"peers":' + "[" * 100_000 + "}",
    ],
)
def test_malformed_update_is_rejected(text: str) -> None:
    with pytest.raises(RemoteProtocolError, match="network update"):
        decode_update(text.encode())


def test_definitions_are_broadcast_and_the_newest_wins(node: Node) -> None:
    shop = Definition(version=0, subnet="10.33.1.0/24")
    node.channel.define("shop", shop, NOW)
    sent = node.recorder.updates[-1].networks["shop"]
    assert sent.version == NOW * 1000
    older, newer = replace(sent, version=1), replace(sent, version=sent.version + 1, is_removed=True)
    assert node.channel.on_gossip(NetworkUpdate({}, {"shop": older}).encode(NOW), NOW) is None
    relayed = node.channel.on_gossip(NetworkUpdate({}, {"shop": newer}).encode(NOW), NOW)
    assert relayed is not None and relayed.networks == {"shop": newer}
    assert node.channel.networks == {"shop": newer}
    # A recreated network overrides the tombstone even if the clock is behind.
    node.channel.define("shop", shop, NOW - 500)
    assert node.channel.networks["shop"].version == newer.version + 1


@pytest.mark.parametrize(
    "change",
    [
        {"version": -1},
        {"version": True},
        {"subnet": "10.33.1.0"},
        {"subnet": 7},
        {"options": []},
        {"options": {"k": "v" * 65}},
        {"options": {"k": 7}},
        {"options": {str(number): "" for number in range(9)}},
        {"internal": 0},
        {"removed": None},
    ],
)
def test_malformed_definitions_are_refused(change: dict[str, object]) -> None:
    row = {"version": 1, "subnet": "10.33.1.0/24", "options": {}, "internal": False, "removed": False}
    assert decode_update(json.dumps({"networks": {"shop": row}}).encode()).networks
    for networks in ({"shop": row | change}, {"two words": row}, {"": row}, [row]):
        with pytest.raises(RemoteProtocolError, match="network update"):
            decode_update(json.dumps({"networks": networks}).encode())


def tombstones(count: int, at: float) -> dict[str, Definition]:
    """Networks that were removed at that time."""
    gone = Definition(version=int(at * 1000), subnet="10.32.8.0/24", is_removed=True)
    return {f"job-{number}": gone for number in range(count)}


def test_no_message_has_more_networks_than_version_0_2_accepts() -> None:
    whole = NetworkUpdate({A: Presence(1, frozenset({1}))}, tombstones(MAX_NETWORKS + 1, NOW))
    parts = whole.split()
    assert [len(part.networks) for part in parts] == [MAX_NETWORKS, 1]
    assert parts[0].merge(parts[1]) == whole


def test_networks_beyond_the_limit_are_ignored(node: Node) -> None:
    node.channel.define("ours", Definition(version=0, subnet="10.32.9.0/24"), NOW)
    sent = NetworkUpdate({A: Presence(1, frozenset({7}))}, tombstones(MAX_NETWORKS, NOW))
    relayed = node.channel.on_gossip(sent.encode(NOW), NOW)
    assert relayed is not None and node.channel.members() == {7: {A}}
    assert set(node.channel.networks) == {"ours"}


def test_tombstones_expire_unless_a_host_is_away(node: Node) -> None:
    node.is_owner_away = True
    channel = node.channel
    removed = tombstones(MAX_NETWORKS - 1, NOW)
    channel.restore(removed)
    channel.define("lives", Definition(version=0, subnet="10.32.9.0/24"), NOW)
    later = NOW + TOMBSTONE_S + 1
    assert channel.has_room("job-1", later) and not channel.has_room("new", later)
    # A host counts as present before any state is exchanged with it.
    node.is_owner_away = False
    state = channel.complete_state(later)
    assert state is not None and state.networks.keys() > removed.keys()
    old = Definition(version=int(NOW * 1000) - 1, subnet="10.32.8.0/24")
    assert channel.on_gossip(NetworkUpdate({}, {"job-1": old}).encode(NOW), later) is None
    # A short visit does not count.
    node.is_owner_away = True
    channel.peers_forgotten([A])
    node.is_owner_away = False
    later += 3600
    assert not channel.has_room("new", later)
    later += 3600
    assert channel.has_room("new", later)
    assert set(channel.networks) == {"lives"}
    # Other peers may keep sending the tombstones.
    assert channel.on_gossip(NetworkUpdate({}, removed).encode(NOW), later) is None
    assert set(channel.networks) == {"lives"}


def test_networks_from_the_future_are_ignored(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    """They could not be removed, and their tombstones would never expire."""
    channel = node.channel
    late = {
        name: Definition(version=MAX_VERSION, subnet="10.32.8.0/24", is_removed=is_removed)
        for name, is_removed in (("shop", False), ("job", True))
    }
    for _ in range(2):
        assert channel.on_gossip(NetworkUpdate({}, late).encode(NOW), NOW) is None
    assert not channel.networks
    assert caplog.text.count("check the hosts' clocks") == 2
    # weave 0.2.0 and earlier may have stored such networks.
    channel.restore(tombstones(MAX_NETWORKS, MAX_VERSION / 1000))
    assert channel.has_room("new", NOW)


def test_a_digest_is_known_only_if_the_states_are_equal(node: Node) -> None:
    other = Node()
    assert node.channel.make_digest(NOW) is None
    updates = [encode_update(a=(1, {7})), encode_update(b=(1, {8}))]
    updates += [
        NetworkUpdate(networks={name: Definition(version=1, subnet=subnet)}).encode(NOW)
        for name, subnet in (("shop", "10.32.8.0/24"), ("blog", "10.32.9.0/24"))
    ]
    for update in updates:
        node.channel.on_gossip(update, NOW)
    digest = node.channel.make_digest(NOW)
    for update in reversed(updates):
        assert not other.channel.knows_digest(digest, NOW)
        other.channel.on_gossip(update, NOW)
    assert other.channel.knows_digest(digest, NOW)
