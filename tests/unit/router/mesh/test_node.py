from __future__ import annotations

import pytest

from tests.fakes.gossip import FakeWordChannel, words
from tests.fakes.mesh_nodes import features_of, make_node
from tests.unit.router.mesh.node_driver import (
    UID,
    US,
    add,
    events,
    gossip_message,
    make_peer,
    new_node,
    our_version,
    topology_message,
)
from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.events import CloseConnection, DataPending, Dial, PeersForgotten, RoutesChanged
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.topology_codec import decode_peers
from weave_cli.router.wire.messages import Tag, Unicast, decode_gossip, encode_gossip, encode_unicast


@pytest.fixture
def node() -> MeshNode:
    return new_node()


# Introductions


def test_connections_to_ourselves_and_to_our_name_are_refused(node: MeshNode) -> None:
    with pytest.raises(RemoteProtocolError, match=r"^cannot connect to ourself$"):
        node.check_introduction(features_of(US, UID, nickname="us"), "10.0.0.1:1", False)
    name = "00:00:00:00:00:0a"
    with pytest.raises(RemoteProtocolError) as caught:
        node.check_introduction(features_of(US, 7, nickname="other"), "10.0.0.1:1", False)
    assert str(caught.value) == f'local "{name}(us)" and remote "{name}(other)" peer names collision'
    with pytest.raises(RemoteProtocolError):
        node.check_introduction(features_of(PeerName(0), 7), "10.0.0.1:1", False)


def test_discovered_address_must_lead_to_a_known_peer(node: MeshNode) -> None:
    with pytest.raises(RemoteProtocolError) as caught:
        node.check_introduction(features_of(PeerName(2), 2), "10.0.0.2:6783", True)
    assert str(caught.value) == "Found unknown remote name: 00:00:00:00:00:02 at 10.0.0.2:6783"
    node.check_introduction(features_of(PeerName(2), 2), "10.0.0.2:40000", False)
    node.connect([DirectTarget("h", "10.0.0.2")], replace=False, now=0)
    node.check_introduction(features_of(PeerName(2), 2), "10.0.0.2:6783", True)


def test_own_address_is_never_retried(node: MeshNode) -> None:
    node.connect([DirectTarget("me", "10.0.0.1")], replace=False, now=0)
    with pytest.raises(RemoteProtocolError):
        node.check_introduction(features_of(US, UID), "10.0.0.1:6783", True)
    node.dial_failed("10.0.0.1:6783", SELF_CONNECTION, 0)
    (status,) = node.targets()
    assert (status.state, str(status.failure), status.next_try) == (
        "failed",
        "cannot connect to ourself",
        None,
    )


def test_refused_introduction_closes_the_connection(node: MeshNode) -> None:
    add(node, 1, 2, outbound=True)
    assert events(node) == [
        CloseConnection(1, Failure("Found unknown remote name: 00:00:00:00:00:02 at 10.0.0.2:40000"))
    ]
    assert node.connections() == () and not node.is_known(PeerName(2))


# Adding, duplicates, limit


def test_every_change_raises_our_version(node: MeshNode) -> None:
    assert our_version(node) == 0
    add(node, 1, 2)
    assert our_version(node) == 1
    assert node.is_known(PeerName(2)) and node.nickname_of(PeerName(2)) == "n2"
    assert node.nickname_of(PeerName(3)) == "" and not node.is_known(PeerName(3))
    node.connection_established(1, 0)
    node.connection_established(1, 0)
    assert our_version(node) == 2
    node.connection_ended(1, Failure("reset"), 0)
    node.connection_ended(1, Failure("reset"), 0)
    assert our_version(node) == 3


def test_known_description_is_kept_on_connect(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, 3), make_peer(3, 2, version=9)), 0)
    add(node, 2, 3, uid=77)
    assert node.peers()[2] == make_peer(3, 2, version=9)


@pytest.mark.parametrize(
    ("second_uid", "closed", "stays"), [(40, [1], [2]), (60, [2], [1]), (50, [1, 2], [])]
)
def test_lowest_connection_uid_wins(
    node: MeshNode, second_uid: int, closed: list[int], stays: list[int]
) -> None:
    add(node, 1, 2, connection_uid=50)
    events(node)
    add(node, 2, 2, connection_uid=second_uid)
    reason = "Multiple connections to 00:00:00:00:00:02(n2) added to 00:00:00:00:00:0a(us)"
    sent = events(node)
    closes = [event for event in sent if isinstance(event, CloseConnection)]
    assert closes == [CloseConnection(conn_id, Failure(reason)) for conn_id in closed]
    assert [status.conn_id for status in node.connections()] == stays
    assert node.is_known(PeerName(2)) == bool(stays)
    assert any(isinstance(event, PeersForgotten) for event in sent) == (not stays)


def test_connection_from_before_a_restart_is_replaced(node: MeshNode) -> None:
    add(node, 1, 2, uid=2, connection_uid=50)
    add(node, 2, 2, uid=3, connection_uid=60)
    assert [status.conn_id for status in node.connections()] == [2]


def test_connection_without_response_is_replaced(node: MeshNode) -> None:
    """The peer has a new address, and does not know that we still have the old connection."""
    add(node, 1, 2, connection_uid=50)
    add(node, 2, 2, connection_uid=60, is_old_silent=True)
    assert [status.conn_id for status in node.connections()] == [2]


def test_connections_beyond_the_limit_are_refused() -> None:
    node = new_node(connection_limit=1)
    add(node, 1, 2)
    add(node, 2, 3)
    assert CloseConnection(2, Failure("Connection limit reached (1)")) in events(node)
    add(node, 3, 2, connection_uid=40)
    assert [status.conn_id for status in node.connections()] == [3]


def test_nothing_is_dialled_at_the_limit() -> None:
    node = new_node(connection_limit=1)
    add(node, 1, 2)
    node.connect([DirectTarget("h", "10.0.0.9")], replace=False, now=1)
    assert not any(isinstance(event, Dial) for event in events(node))
    (status,) = node.targets()
    assert (status.state, str(status.failure)) == ("failed", "Connection limit reached (1)")


def test_new_neighbour_gets_the_complete_state_of_every_channel(node: MeshNode) -> None:
    channel = FakeWordChannel(known={"a", "b"})
    node.open_channel("words", channel)
    add(node, 1, 2)
    assert DataPending(1) in events(node)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(1, 0)]
    assert gossip_message(US, b"a\nb") in [encode_gossip(message) for message in messages]
    topology = next(message for message in messages if message.channel == "topology")
    assert [peer.name for peer in decode_peers(topology.data)] == [2, 10]


def connect_via_neighbour(node: MeshNode) -> None:
    """Connect to peer 2, which has an established link to peer 3, and discard the pending messages."""
    add(node, 1, 2, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, 3), make_peer(3, 2)), 0)
    node.on_wake(1)
    node.send_pending(1, 1)


def test_known_peer_gets_no_complete_state_on_a_second_route(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    connect_via_neighbour(node)
    add(node, 2, 3, now=2)
    assert "words" not in {decode_gossip(payload).channel for _, payload in node.send_pending(2, 2)}


def test_peer_known_by_pending_links_gets_the_complete_state(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    add(node, 1, 2, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, 3, established=False), make_peer(3)), 0)
    assert node.is_known(PeerName(3))
    node.on_wake(1)
    node.send_pending(1, 1)
    add(node, 2, 3, now=2)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(2, 2)]
    assert "words" in {message.channel for message in messages}
    # It gets only the topology change, because gossip already reaches it through peer 2.
    (topology,) = [message for message in messages if message.channel == "topology"]
    assert {peer.name for peer in decode_peers(topology.data)} == {US}


def test_restarted_peer_gets_the_complete_state(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    connect_via_neighbour(node)
    add(node, 2, 3, uid=99, now=2)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(2, 2)]
    (topology,) = [message for message in messages if message.channel == "topology"]
    assert "words" in {message.channel for message in messages}
    assert {peer.name for peer in decode_peers(topology.data)} == {2, 3, US}


# Closed connections


def test_peers_no_longer_listed_are_forgotten_within_a_second(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, 3)), 0)
    events(node)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10, version=2)), 0.5)
    while node.next_wake() < 1.5:
        node.on_wake(node.next_wake())
    assert any(isinstance(event, PeersForgotten) for event in events(node))
    assert not node.is_known(PeerName(3))


@pytest.mark.parametrize(
    ("tag", "payload"),
    [
        (Tag.GOSSIP, b"\x01garbage"),
        (Tag.BROADCAST, b""),
        (Tag.UNICAST, b"\xff"),
        (Tag.GOSSIP, gossip_message(2, b"garbage", "topology")),
        (Tag.GOSSIP, gossip_message(2, b"\xff")),
        (Tag.BROADCAST, gossip_message(3, b"\xff")),
        (
            Tag.UNICAST,
            encode_unicast(Unicast(channel="words", source=PeerName(3), destination=US, data=b"\xff")),
        ),
        (
            Tag.UNICAST,
            encode_unicast(Unicast(channel="topology", source=PeerName(3), destination=US, data=b"")),
        ),
    ],
)
def test_invalid_message_closes_its_connection_and_is_not_relayed(
    node: MeshNode, tag: int, payload: bytes
) -> None:
    node.open_channel("words", FakeWordChannel())
    add(node, 1, 2)
    add(node, 2, 3)
    node.on_wake(1)
    node.send_pending(2, 1)
    events(node)
    node.receive(1, tag, payload, 1)
    assert [event.conn_id for event in events(node) if isinstance(event, CloseConnection)] == [1]
    assert [status.conn_id for status in node.connections()] == [2]
    node.on_wake(2)
    assert [decode_gossip(payload).channel for _, payload in node.send_pending(2, 2)] == ["topology"]
    node.connection_ended(1, Failure("closed"), 3)
    node.receive(1, tag, payload, 3)
    assert node.send_pending(1, 3) == []


# Status and events


def test_status_shows_connections_targets_and_routes(node: MeshNode) -> None:
    node.connect([DirectTarget("b", "10.0.0.8"), DirectTarget("a", "10.0.0.9:1")], replace=False, now=0)
    add(node, 1, 2, established=True)
    add(node, 2, 3)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 10)), 0)
    listed = [(entry.conn_id, entry.address, entry.remote, entry.established) for entry in node.connections()]
    assert listed == [(1, "10.0.0.2:40000", 2, True), (2, "10.0.0.3:40000", 3, False)]
    assert node.direct.texts() == ("b", "a")
    assert {status.address: status.state for status in node.targets()} == {
        "10.0.0.8:6783": "connecting",
        "10.0.0.9:1": "connecting",
    }
    assert [peer.name for peer in node.peers()] == [US, 2, 3]
    assert node.frame_routes == {PeerName(2): PeerName(2), US: PeerName(0)}
    assert node.frame_broadcast(US) == (PeerName(2),)


def test_forget_and_replace_update_direct_targets(node: MeshNode) -> None:
    node.connect([DirectTarget("a", "10.0.0.8"), DirectTarget("b", "10.0.0.9")], replace=False, now=0)
    node.forget(["a", "unknown"], 1)
    assert node.direct.texts() == ("b",)
    node.connect([DirectTarget("c", "10.0.0.7")], replace=True, now=2)
    assert node.direct.texts() == ("c",)
    node.dial_failed("10.0.0.8:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 3)
    node.dial_failed("10.0.0.9:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 3.2)
    node.on_wake(3.4)
    assert [status.address for status in node.targets()] == ["10.0.0.7:6783"]


def test_higher_name_dials_discovered_peers_first(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, make_peer(2, 3, 11)), 1)
    assert Dial("10.0.0.3:6783") in events(node)
    node.on_wake(2.9)
    assert not events(node)
    node.on_wake(5.5)
    assert Dial("10.0.0.11:6783") in events(node)


def test_route_changes_are_rate_limited(node: MeshNode) -> None:
    add(node, 1, 2)
    node.connection_established(1, 0.01)
    add(node, 2, 3, now=0.02)
    assert events(node).count(RoutesChanged()) == 1
    node.on_wake(0.11)
    node.on_wake(0.5)
    assert events(node).count(RoutesChanged()) == 1


# Channels


def test_channel_sends_along_the_routes(node: MeshNode) -> None:
    gossiper = FakeWordChannel()
    node.open_channel("words", gossiper)
    channel = gossiper.channel
    connect_via_neighbour(node)
    assert channel.unicast(PeerName(3), b"x")
    assert not channel.unicast(PeerName(99), b"x")
    assert not channel.unicast(US, b"x")
    channel.broadcast(words("b"))
    channel.gossip(words("g"))
    assert node.send_pending(1, 2) == [
        (5, encode_unicast(Unicast(channel="words", source=US, destination=PeerName(3), data=b"x"))),
        (4, gossip_message(US, b"g")),
        (6, gossip_message(US, b"b")),
    ]


def test_host_whose_addresses_were_taken_over_tells_its_peer(node: MeshNode) -> None:
    class OutdatedRing(Gossiper):
        def on_gossip(self, data: bytes, now: float) -> None:
            raise PeerRejectedError(Failure("taken over", FailureCode.ADDRESS_CONFLICT))

    restored = make_node(PeerName(2))
    restored.open_channel("words", OutdatedRing())
    add(restored, 1, US)
    add(node, 1, 2)
    restored.receive(1, Tag.GOSSIP, gossip_message(US, b"ring"), 0)
    (closing,) = (event for event in events(restored) if isinstance(event, CloseConnection))
    node.receive(1, Tag.BROADCAST, closing.explanation, 0)
    node.connection_ended(1, Failure("connection reset by peer"), 0.3)
    rejection = node.rejections.current(0.3)[PeerName(2)]
    assert rejection.failure.code is FailureCode.PEER_MUST_REJOIN and rejection.ip
