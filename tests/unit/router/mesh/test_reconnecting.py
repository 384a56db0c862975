"""How often a lost neighbour is dialled, and how a stalled connection is replaced."""

from __future__ import annotations

from itertools import pairwise

import pytest

from tests.fakes.mesh_nodes import features_of
from tests.unit.router.mesh.node_driver import US, add, events, make_peer, new_node, topology_message
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.candidates import MemberAddresses
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.events import Dial
from weave_cli.router.wire.messages import Tag

SERVER = "10.0.0.2:6783"
TIMEOUT = Failure("i/o timeout", FailureCode.DIAL_TIMEOUT)


def make_mesh(size):
    """We have dialled peer 2 as connection 2, whose UID is 50. The others have dialled us."""
    node = new_node()
    node.connect([DirectTarget("server", "10.0.0.2")], replace=False, now=0)
    if size > 1:
        events(node)
        add(node, 2, 2, outbound=True, address=SERVER, established=True)
    for name in range(100, 98 + size):
        add(node, name, name, established=True)
    node.on_wake(1)
    return node


def list_waits(node, failure=TIMEOUT, lost=None):
    """Lose these connections, or all, for an hour, and return the last pauses between attempts."""
    now, times = 100.0, []
    for conn_id in lost or [connection.conn_id for connection in node.connections()]:
        node.connection_ended(conn_id, TIMEOUT, now)
    while now < 3600:
        node.on_wake(now)
        if Dial(SERVER) in events(node):
            times.append(now)
            node.dial_failed(SERVER, failure, now)
        now = node.next_wake()
    return [later - earlier for earlier, later in pairwise(times[-20:])]


@pytest.mark.parametrize("size", [2, 10])
def test_small_mesh_keeps_dialling_often(size):
    assert max(list_waits(make_mesh(size))) < 8


@pytest.mark.parametrize("size", [1, 11], ids=["unknown", "large"])
def test_other_meshes_back_off_although_they_look_small_during_the_outage(size):
    node = make_mesh(size)
    assert not node.list_redial_addresses(2)
    assert min(list_waits(node)) >= 30


@pytest.mark.parametrize(("size", "is_eager"), [(2, True), (100, False)])
def test_router_that_starts_during_the_outage_uses_the_stored_size(size, is_eager):
    node = make_mesh(1)
    node.expect_hosts(size)
    assert (max(list_waits(node)) < 8) == is_eager


def test_router_that_rejects_us_is_not_dialled_more_often():
    assert min(list_waits(make_mesh(2), Failure("connection limit"))) >= 30


def test_inbound_connection_is_redialled_only_at_a_target():
    node = make_mesh(3)
    assert node.list_redial_addresses(100) == []
    node.connect([DirectTarget("other", "10.0.0.100")], replace=False, now=2)
    assert node.list_redial_addresses(100) == ["10.0.0.100:6783"]


def test_failed_attempt_leaves_the_connection_alone():
    node = make_mesh(2)
    node.redial(2, SERVER)
    assert Dial(SERVER) in events(node)
    node.dial_failed(SERVER, TIMEOUT, 1)
    assert not node.targets()
    assert [connection.conn_id for connection in node.connections()] == [2]


@pytest.mark.parametrize(
    ("outbound", "theirs", "winner"),
    [(True, "none", 3), (False, "50", 3), (False, "49", 2), (True, None, 2)],
    ids=["we replace", "they replace", "already replaced", "earlier release"],
)
def test_ends_agree_although_the_old_connection_has_recovered(outbound, theirs, winner):
    node = make_mesh(2)
    node.redial(2, SERVER)
    features = features_of(PeerName(2), 2, extra={"Replaces": theirs} if theirs else {})
    sent = node.connection_features(SERVER if outbound else None, 30)
    node.add_connection(3, features, address=SERVER, outbound=outbound, connection_uid=99, now=30, sent=sent)
    assert [connection.conn_id for connection in node.connections()] == [winner]


def dial_member():
    """We have no target, and have found the absent member 2 at its address, as connection 2."""
    node = new_node()
    node.set_members(MemberAddresses(names={SERVER: {PeerName(2)}}, awaited={PeerName(2)}), 0)
    node.on_wake(5)
    assert Dial(SERVER) in events(node) and node.find_expectation(SERVER)
    add(node, 2, 2, outbound=True, address=SERVER, established=True, now=5)
    node.on_wake(6)
    return node


def test_member_that_was_found_may_answer_a_redial():
    node = dial_member()
    assert node.list_redial_addresses(2) == [SERVER]
    node.redial(2, SERVER)
    assert node.find_expectation(SERVER) is None


def test_member_that_was_found_is_retried_like_any_neighbour_while_others_reach_it():
    node = dial_member()
    add(node, 3, 3, established=True, now=7)
    node.receive(3, Tag.GOSSIP, topology_message(3, make_peer(3, 2, US), make_peer(2, 3, US)), 7)
    node.on_wake(99)
    assert max(list_waits(node, lost=[2])) < 8


def test_member_that_is_absent_again_is_sought_with_a_backoff():
    node = dial_member()
    assert min(list_waits(node)) >= 30
    assert node.find_expectation(SERVER) and not node.targets()
