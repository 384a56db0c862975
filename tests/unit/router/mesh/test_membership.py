"""When topology updates are sent and relayed, in small and in large meshes."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from tests.fakes.gossip import FakeWordChannel
from tests.fakes.mesh_nodes import features_of
from tests.unit.router.mesh.node_driver import (
    US,
    add,
    events,
    make_peer,
    new_node,
    our_version,
    sent_topology,
    topology_message,
)
from weave_cli.base.connection_failures import Failure
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.events import Dial, RoutesChanged
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import Peer
from weave_cli.router.mesh.topology import topology_features
from weave_cli.router.mesh.topology_codec import decode_peers
from weave_cli.router.wire.messages import Tag, decode_gossip


@pytest.fixture
def node() -> MeshNode:
    return new_node()


def test_first_change_is_sent_at_once_and_later_ones_together(node: MeshNode) -> None:
    add(node, 1, 2)
    node.send_pending(1, 0)
    add(node, 2, 3, now=0.01)
    assert sent_topology(node, 1) == {}
    node.connection_established(1, 0.02)
    assert 0.02 < node.next_wake() <= 0.11
    node.on_wake(node.next_wake())
    sent = sent_topology(node, 1)
    assert set(sent) == {3, 10}
    assert sent[US] == node.local_peer
    node.connection_established(2, 5.0)
    assert set(sent_topology(node, 1)) == {10}


def test_update_interval_grows_with_the_mesh(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, *range(100, 200))), 0)
    node.on_wake(10)
    node.send_pending(1, 10)
    node.connection_established(1, 20.0)
    add(node, 2, 3, now=20.1)
    wakes = [20.1]
    while not sent_topology(node, 2, wakes[-1]).keys() & {3} and wakes[-1] < 25:
        node.send_pending(1, wakes[-1])
        wakes.append(max(node.next_wake(), wakes[-1] + 0.01))
        node.on_wake(wakes[-1])
    assert sent_topology(node, 1, wakes[-1]).keys() <= {3, 10}


def test_only_new_descriptions_are_relayed(node: MeshNode) -> None:
    add(node, 1, 2)
    add(node, 2, 3)
    node.on_wake(1)
    for conn_id in (1, 2):
        node.send_pending(conn_id, 1)
    update = topology_message(2, make_peer(2, 10, 4), make_peer(3, version=0))
    node.receive(1, Tag.GOSSIP, update, 10)
    assert set(sent_topology(node, 2, 10)) == {2}
    node.on_wake(20)
    node.send_pending(2, 20)
    node.receive(1, Tag.GOSSIP, update, 25)
    assert sent_topology(node, 2, 25) == {}


def test_changes_are_not_relayed_to_neighbours_of_their_sender(node: MeshNode) -> None:
    for conn_id, remote in enumerate((2, 3, 4), 1):
        add(node, conn_id, remote)
    node.on_wake(9)
    for conn_id in (1, 2, 3):
        node.send_pending(conn_id, 9)
    # Sent by peer 2 itself, so its neighbour 3 has received it too.
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, 3, version=5)), 10)
    node.on_wake(11)
    assert [set(sent_topology(node, conn_id, 11)) for conn_id in (1, 2, 3)] == [set(), set(), {2}]
    # Peer 5 is not our neighbour, so we cannot know who has received its description.
    update = topology_message(2, make_peer(2, 10, 3, 5, version=6), make_peer(5, 2, 3, version=5))
    node.receive(1, Tag.GOSSIP, update, 20)
    assert [set(sent_topology(node, conn_id, 20)) for conn_id in (1, 2, 3)] == [{5}, {5}, {2, 5}]


def test_own_changes_are_sent_to_all_neighbours(node: MeshNode) -> None:
    remotes = range(11, 41)
    for remote in remotes:
        add(node, remote, remote)
    node.on_wake(5)
    for remote in remotes:
        node.send_pending(remote, 5)
    node.connection_established(11, 10)
    assert all(10 in sent_topology(node, remote, 10) for remote in remotes)


def test_topology_broadcasts_are_relayed_as_broadcasts(node: MeshNode) -> None:
    add(node, 1, 2)
    add(node, 2, 3)
    node.receive(2, Tag.GOSSIP, topology_message(3, make_peer(3, 10)), 0)
    node.on_wake(1)
    node.send_pending(2, 1)
    node.receive(1, Tag.BROADCAST, topology_message(2, make_peer(2, 10, version=4)), 10)
    ((tag, payload),) = node.send_pending(2, 10)
    message = decode_gossip(payload)
    assert (tag, message.source) == (Tag.BROADCAST, 2)
    assert decode_peers(message.data) == [make_peer(2, 10, version=4)]


def test_version_exceeds_that_of_an_earlier_run(node: MeshNode) -> None:
    add(node, 1, 2)
    old = Peer(name=US, nickname="us", uid=999, version=40)
    node.receive(1, Tag.GOSSIP, topology_message(2, old), 10)
    assert our_version(node) == 41
    assert sent_topology(node, 1, 10)[US].version == 41


def test_short_id_conflict_is_won_by_the_lower_name() -> None:
    node = new_node(short_id=5)
    add(node, 1, 2, short_id=5)
    ours = node.local_peer
    assert ours.short_id not in (None, 5) and ours.version == 2
    node = new_node(short_id=5)
    add(node, 1, 20, short_id=5)
    assert node.local_peer.short_id == 5


def test_complete_state_is_sent_every_thirty_seconds(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    add(node, 1, 2)
    node.on_wake(1)
    node.send_pending(1, 1)
    now, rounds = 1.0, []
    while now < 95:
        now = node.next_wake()
        node.on_wake(now)
        if any(decode_gossip(payload).channel == "words" for _, payload in node.send_pending(1, now)):
            rounds.append(now)
    assert len(rounds) >= 4
    assert all(later - earlier == pytest.approx(30) for earlier, later in pairwise(rounds))


# Large meshes


def well_connected_node(*, discovery: bool = False) -> MeshNode:
    """A node with neighbours 1 to 4; neighbour 1 is also connected to peers 5 to 9."""
    node = new_node(discovery=discovery)
    for remote in range(1, 5):
        add(node, remote, remote, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(1, make_peer(1, *range(2, 11))), 0)
    node.on_wake(5)
    for conn_id in range(1, 5):
        node.send_pending(conn_id, 5)
    return node


def add_with_connections(node: MeshNode, remote: int, connections: int, now: float) -> None:
    features = features_of(PeerName(remote), remote, extra=topology_features(connections))
    node.add_connection(remote, features, address="10.0.0.5:1", outbound=False, connection_uid=1, now=now)


def test_shortcuts_are_announced_together_after_a_quiet_period() -> None:
    node = well_connected_node()
    for remote, now in ((5, 6.0), (6, 6.2), (7, 6.4)):
        add_with_connections(node, remote, 4, now)
        assert sent_topology(node, 2, now) == {}
    node.on_wake(6.7)
    assert sent_topology(node, 2, 6.7)[US].linked == set(range(1, 8))


def test_large_mesh_announces_shortcuts_rarely_and_losses_immediately() -> None:
    node = well_connected_node()
    node.receive(1, Tag.GOSSIP, topology_message(1, replace(make_peer(1, *range(2, 200)), version=99)), 5)
    add_with_connections(node, 5, 4, 6)
    node.on_wake(12)
    assert 5 in sent_topology(node, 2, 12)[US].linked
    add_with_connections(node, 6, 4, 13)
    node.on_wake(19)
    assert US not in sent_topology(node, 2, 19)
    node.on_wake(121)
    assert 6 in sent_topology(node, 2, 121)[US].linked
    node.connection_ended(6, Failure("gone"), 123)
    assert 6 not in sent_topology(node, 2, 123)[US].linked
    add_with_connections(node, 6, 4, 124)
    node.on_wake(130)
    assert 6 in sent_topology(node, 2, 130)[US].linked, "a restarted host is announced promptly"


@pytest.mark.parametrize("is_listed", [False, True])
def test_our_shortcut_changes_routes_only_if_the_remote_lists_it(is_listed: bool) -> None:
    node = well_connected_node()
    node.receive(1, Tag.GOSSIP, topology_message(1, make_peer(5, 1, *[US] * is_listed)), 6)
    node.on_wake(8)
    events(node)
    add_with_connections(node, 5, 4, 10)
    node.connection_established(5, 11)
    assert (RoutesChanged() in events(node)) is is_listed
    assert (node.frame_routes.get(5) == 5) is is_listed


@pytest.mark.parametrize("has_failed", [False, True])
def test_large_mesh_announces_shortcuts_later_while_addresses_are_untried(has_failed: bool) -> None:
    node = well_connected_node(discovery=True)
    node.receive(1, Tag.GOSSIP, topology_message(1, make_peer(1, *range(2, 41), version=99)), 5)
    for step in range(50, 500):
        node.on_wake(step / 10)
        for event in events(node):
            if isinstance(event, Dial) and has_failed:
                node.dial_failed(event.address, Failure("timeout"), step / 10)
    node.send_pending(2, 50)
    add_with_connections(node, 5, 4, 50)
    node.on_wake(52)
    assert (US in sent_topology(node, 2, 52)) is has_failed
    node.on_wake(56)
    assert (US in sent_topology(node, 2, 56)) is not has_failed


@pytest.mark.parametrize(("joins", "first_dial"), [(0, 6), (8, 16), (60, 35)])
def test_discovered_addresses_wait_until_a_mass_join_has_ended(joins: int, first_dial: int) -> None:
    node = new_node(discovery=True)
    add(node, 1, 1, established=True)
    for second in range(5, 40):
        # Without joins, the mesh is too small to wait for.
        last = 30 + min(second - 5, joins) if joins else 20
        hub = make_peer(1, *range(2, last), version=second)
        others = [make_peer(name, 1) for name in range(2, last) if name != US]
        node.receive(1, Tag.GOSSIP, topology_message(1, hub, *others), second)
        node.on_wake(second + 0.5)
        if any(isinstance(event, Dial) for event in events(node)):
            break
    assert second == pytest.approx(first_dial, abs=1)


def test_with_many_neighbours_lost_connections_are_announced_together() -> None:
    node = new_node(discovery=False)
    for remote in range(100, 200):
        add(node, remote, remote)
    node.on_wake(31)
    node.send_pending(199, 31)
    for remote, now in ((100, 32.0), (101, 32.5), (102, 33.0)):
        node.connection_ended(remote, Failure("gone"), now)
        assert US not in sent_topology(node, 199, now)
    node.on_wake(34)
    assert sent_topology(node, 199, 34)[US].linked == set(range(103, 200))


def test_paced_dialling_delays_shortcuts_and_omits_periodic_topology() -> None:
    node = well_connected_node(discovery=True)
    node.receive(1, Tag.GOSSIP, topology_message(1, make_peer(1, *range(2, 200), version=99)), 5)
    sent: set[int] = set()
    for remote, now in enumerate(range(10, 200, 10), 20):
        node.on_wake(now)
        for conn_id in range(1, remote):
            sent.update(sent_topology(node, conn_id, now) if now > 20 else ())
        add_with_connections(node, remote, 4, now)
        node.send_pending(remote, now)
    assert US not in sent
    node.on_wake(230)
    assert 38 in sent_topology(node, 2, 230)[US].linked


def test_connection_not_yet_announced_by_the_remote_does_not_count_as_closed() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 4, 6)
    for version, remotes, has_closed in ((2, (1,), False), (3, (1, US), False), (4, (1,), True)):
        node.receive(1, Tag.GOSSIP, topology_message(1, make_peer(5, *remotes, version=version)), 7)
        assert node.has_closed(5) is has_closed


def test_first_connections_of_a_peer_are_announced_at_once() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 3, 6)
    assert 5 in sent_topology(node, 2, 6)[US].linked


def test_peer_that_was_only_mentioned_is_not_sent_the_whole_topology() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 3, 6)
    assert set(sent_topology(node, 5, 6)) == {US}


def test_periodic_gossip_in_a_full_mesh_goes_to_few_peers_and_omits_what_they_receive_directly() -> None:
    node, all_peers = new_node(), set(range(1, 41))
    for remote in all_peers - {US}:
        add(node, remote, remote)
        node.receive(
            remote, Tag.GOSSIP, topology_message(remote, make_peer(remote, *all_peers - {remote})), 0
        )
    node.on_wake(31)
    for remote in all_peers:
        node.send_pending(remote, 31)
    node.on_wake(62)
    sent = {remote: set(peers) for remote in all_peers if (peers := sent_topology(node, remote, 62))}
    assert len(sent) == 4
    assert all(names == {US, remote} for remote, names in sent.items())


def test_dialling_pauses_while_a_neighbour_has_many_pending_connections(node: MeshNode) -> None:
    add(node, 1, 20)
    for now, is_established in ((1, False), (2, True)):
        hub = make_peer(20, *range(1, 11), version=now, established=is_established)
        node.receive(1, Tag.GOSSIP, topology_message(20, hub), now)
        assert any(isinstance(event, Dial) for event in events(node)) is is_established
