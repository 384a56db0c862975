from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from tests.fakes.gossip import FakeWordChannel, words
from tests.fakes.network import features_of, make_node
from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName
from weave_cli.router.mesh.dial_schedule import DirectTarget
from weave_cli.router.mesh.events import (
    CloseConnection,
    DataPending,
    Dial,
    MeshEvent,
    PeersForgotten,
    RoutesChanged,
)
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.peers import Link, Peer
from weave_cli.router.mesh.topology import topology_features
from weave_cli.router.mesh.topology_codec import decode_peers, encode_peers
from weave_cli.router.wire.messages import Gossip, Tag, Unicast, decode_gossip, encode_gossip, encode_unicast

US = PeerName(10)
UID = 1000


def new_node(**facts: Any) -> MeshNode:
    return make_node(US, **{"uid": UID, "short_id": 5, **facts})


@pytest.fixture
def node() -> MeshNode:
    return new_node()


def events(node: MeshNode) -> list[MeshEvent]:
    return list(iter(node.next_event, None))


def add(
    node: MeshNode,
    conn_id: int,
    remote: int,
    *,
    now: float = 0.0,
    uid: int | None = None,
    connection_uid: int = 50,
    outbound: bool = False,
    address: str | None = None,
    short_id: int | None = None,
    established: bool = False,
    is_old_silent: bool = False,
) -> None:
    """A connection to peer `remote`, whose uid is its name unless told."""
    node.add_connection(
        conn_id,
        features_of(PeerName(remote), uid or remote, nickname=f"n{remote}", short_id=short_id),
        address=address or f"10.0.0.{remote % 256}:40000",
        outbound=outbound,
        connection_uid=connection_uid,
        now=now,
        is_old_silent=is_old_silent,
    )
    if established:
        node.connection_established(conn_id, now)


def described(name: int, *remotes: int, version: int = 1, established: bool = True) -> Peer:
    links = tuple(
        Link(remote=PeerName(r), address=f"10.0.0.{r % 256}:6783", outbound=True, established=established)
        for r in remotes
    )
    return Peer(name=PeerName(name), nickname=f"n{name}", uid=name, version=version, links=links)


def topology_message(source: int, *peers: Peer) -> bytes:
    return encode_gossip(Gossip(channel="topology", source=PeerName(source), data=encode_peers(peers)))


def gossip_message(source: int, data: bytes, channel: str = "words") -> bytes:
    return encode_gossip(Gossip(channel=channel, source=PeerName(source), data=data))


def sent_topology(node: MeshNode, conn_id: int, now: float = 0.0) -> dict[int, Peer]:
    """The peers that one pull tells of on the topology channel."""
    peers: dict[int, Peer] = {}
    for tag, payload in node.send_pending(conn_id, now):
        message = decode_gossip(payload)
        if tag == Tag.GOSSIP and message.channel == "topology":
            assert message.source == US
            peers.update({peer.name: peer for peer in decode_peers(message.data)})
    return peers


def our_version(node: MeshNode) -> int:
    return node.local_peer.version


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
    (view,) = node.targets()
    assert (view.state, view.last_error, view.next_try) == ("failed", "cannot connect to ourself", None)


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
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3), described(3, 2, version=9)), 0)
    add(node, 2, 3, uid=77)
    assert node.peers()[2] == described(3, 2, version=9)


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
    told = events(node)
    closes = [event for event in told if isinstance(event, CloseConnection)]
    assert closes == [CloseConnection(conn_id, Failure(reason)) for conn_id in closed]
    assert [view.conn_id for view in node.connections()] == stays
    assert node.is_known(PeerName(2)) == bool(stays)
    assert any(isinstance(event, PeersForgotten) for event in told) == (not stays)


def test_connection_from_before_a_restart_is_replaced(node: MeshNode) -> None:
    add(node, 1, 2, uid=2, connection_uid=50)
    add(node, 2, 2, uid=3, connection_uid=60)
    assert [view.conn_id for view in node.connections()] == [2]


def test_connection_without_response_is_replaced(node: MeshNode) -> None:
    """The peer has another address now, and does not know that the old one was still counted."""
    add(node, 1, 2, connection_uid=50)
    add(node, 2, 2, connection_uid=60, is_old_silent=True)
    assert [view.conn_id for view in node.connections()] == [2]


def test_connections_beyond_the_limit_are_refused() -> None:
    node = new_node(connection_limit=1)
    add(node, 1, 2)
    add(node, 2, 3)
    assert CloseConnection(2, Failure("Connection limit reached (1)")) in events(node)
    add(node, 3, 2, connection_uid=40)
    assert [view.conn_id for view in node.connections()] == [3]


def test_nothing_is_dialled_at_the_limit() -> None:
    node = new_node(connection_limit=1)
    add(node, 1, 2)
    node.connect([DirectTarget("h", "10.0.0.9")], replace=False, now=1)
    assert not any(isinstance(event, Dial) for event in events(node))
    (view,) = node.targets()
    assert (view.state, view.last_error) == ("failed", "Connection limit reached (1)")


def test_new_neighbour_gets_the_complete_state_of_every_channel(node: MeshNode) -> None:
    channel = FakeWordChannel(known={"a", "b"})
    node.open_channel("words", channel)
    add(node, 1, 2)
    assert DataPending(1) in events(node)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(1, 0)]
    assert gossip_message(US, b"a\nb") in [encode_gossip(message) for message in messages]
    topology = next(message for message in messages if message.channel == "topology")
    assert [peer.name for peer in decode_peers(topology.data)] == [2, 10]


def meet_three_and_forget_pending(node: MeshNode) -> None:
    """Peers 2 and 3 know each other and us over established links."""
    add(node, 1, 2, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3), described(3, 2)), 0)
    node.on_wake(1)
    node.send_pending(1, 1)


def test_known_peer_gets_no_complete_state_on_a_second_route(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    meet_three_and_forget_pending(node)
    add(node, 2, 3, now=2)
    assert "words" not in {decode_gossip(payload).channel for _, payload in node.send_pending(2, 2)}


def test_peer_known_by_pending_links_gets_the_complete_state(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    add(node, 1, 2, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3, established=False), described(3)), 0)
    assert node.is_known(PeerName(3))
    node.on_wake(1)
    node.send_pending(1, 1)
    add(node, 2, 3, now=2)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(2, 2)]
    assert "words" in {message.channel for message in messages}
    # But of the topology only the news: gossip reaches it by peer 2 already.
    (topology,) = [message for message in messages if message.channel == "topology"]
    assert {peer.name for peer in decode_peers(topology.data)} == {US}


def test_restarted_peer_gets_the_complete_state(node: MeshNode) -> None:
    node.open_channel("words", FakeWordChannel(known={"a"}))
    meet_three_and_forget_pending(node)
    add(node, 2, 3, uid=99, now=2)
    messages = [decode_gossip(payload) for _, payload in node.send_pending(2, 2)]
    (topology,) = [message for message in messages if message.channel == "topology"]
    assert "words" in {message.channel for message in messages}
    assert {peer.name for peer in decode_peers(topology.data)} == {2, 3, US}


# Updates


def test_first_change_is_sent_at_once_and_later_ones_together(node: MeshNode) -> None:
    add(node, 1, 2)
    node.send_pending(1, 0)
    add(node, 2, 3, now=0.01)
    assert sent_topology(node, 1) == {}
    node.connection_established(1, 0.02)
    assert 0.02 < node.next_wake() <= 0.11
    node.on_wake(node.next_wake())
    told = sent_topology(node, 1)
    assert set(told) == {3, 10}
    assert told[US] == node.local_peer
    node.connection_established(2, 5.0)
    assert set(sent_topology(node, 1)) == {10}


def test_update_interval_grows_with_the_mesh(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, *range(100, 200))), 0)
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
    update = topology_message(2, described(2, 10, 4), described(3, version=0))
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
    # From itself: its neighbour 3 has heard it too.
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3, version=5)), 10)
    node.on_wake(11)
    assert [set(sent_topology(node, conn_id, 11)) for conn_id in (1, 2, 3)] == [set(), set(), {2}]
    # Peer 5 is no neighbour of ours: nobody knows who has heard of it.
    update = topology_message(2, described(2, 10, 3, 5, version=6), described(5, 2, 3, version=5))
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
    node.receive(2, Tag.GOSSIP, topology_message(3, described(3, 10)), 0)
    node.on_wake(1)
    node.send_pending(2, 1)
    node.receive(1, Tag.BROADCAST, topology_message(2, described(2, 10, version=4)), 10)
    ((tag, payload),) = node.send_pending(2, 10)
    message = decode_gossip(payload)
    assert (tag, message.source) == (Tag.BROADCAST, 2)
    assert decode_peers(message.data) == [described(2, 10, version=4)]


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


# Endings


def test_unreachable_peers_are_forgotten(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3)), 0)
    events(node)
    node.connection_ended(1, Failure("reset"), 1)
    assert PeersForgotten(frozenset({PeerName(2), PeerName(3)})) in events(node)
    assert [peer.name for peer in node.peers()] == [US]


def test_peers_no_longer_listed_are_forgotten_within_a_second(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, 3)), 0)
    events(node)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10, version=2)), 0.5)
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
    assert [view.conn_id for view in node.connections()] == [2]
    node.on_wake(2)
    assert [decode_gossip(payload).channel for _, payload in node.send_pending(2, 2)] == ["topology"]
    node.connection_ended(1, Failure("closed"), 3)
    node.receive(1, tag, payload, 3)
    assert node.send_pending(1, 3) == []


# Views and events


def test_status_shows_connections_targets_and_routes(node: MeshNode) -> None:
    node.connect([DirectTarget("b", "10.0.0.8"), DirectTarget("a", "10.0.0.9:1")], replace=False, now=0)
    add(node, 1, 2, established=True)
    add(node, 2, 3)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 10)), 0)
    shown = [(one.conn_id, one.address, one.remote, one.established) for one in node.connections()]
    assert shown == [(1, "10.0.0.2:40000", 2, True), (2, "10.0.0.3:40000", 3, False)]
    assert node.direct_targets() == ("b", "a")
    assert {view.address: view.state for view in node.targets()} == {
        "10.0.0.8:6783": "connecting",
        "10.0.0.9:1": "connecting",
    }
    assert [peer.name for peer in node.peers()] == [US, 2, 3]
    assert node.frame_routes == {PeerName(2): PeerName(2), US: PeerName(0)}
    assert node.frame_broadcast(US) == (PeerName(2),)


def test_forget_and_replace_update_direct_targets(node: MeshNode) -> None:
    node.connect([DirectTarget("a", "10.0.0.8"), DirectTarget("b", "10.0.0.9")], replace=False, now=0)
    node.forget(["a", "unknown"], 1)
    assert node.direct_targets() == ("b",)
    node.connect([DirectTarget("c", "10.0.0.7")], replace=True, now=2)
    assert node.direct_targets() == ("c",)
    node.dial_failed("10.0.0.8:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 3)
    node.dial_failed("10.0.0.9:6783", Failure("refused", FailureCode.CONNECTION_REFUSED), 3.2)
    node.on_wake(3.4)
    assert [view.address for view in node.targets()] == ["10.0.0.7:6783"]


def test_discovery_can_be_disabled() -> None:
    for discovery in (True, False):
        node = new_node(discovery=discovery)
        add(node, 1, 2)
        node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 3)), 1)
        assert (Dial("10.0.0.3:6783") in events(node)) == discovery


def test_higher_name_dials_discovered_peers_first(node: MeshNode) -> None:
    add(node, 1, 2)
    node.receive(1, Tag.GOSSIP, topology_message(2, described(2, 3, 11)), 1)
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
    meet_three_and_forget_pending(node)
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


# Large meshes


def well_connected_node(*, discovery: bool = False) -> MeshNode:
    """With neighbours 1 to 4, the first of which is connected to 5 to 9 as well."""
    node = new_node(discovery=discovery)
    for remote in range(1, 5):
        add(node, remote, remote, established=True)
    node.receive(1, Tag.GOSSIP, topology_message(1, described(1, *range(2, 11))), 0)
    node.on_wake(5)
    for conn_id in range(1, 5):
        node.send_pending(conn_id, 5)
    return node


def add_with_connections(node: MeshNode, remote: int, connections: int, now: float) -> None:
    features = features_of(PeerName(remote), remote, extra=topology_features(connections))
    node.add_connection(remote, features, address="10.0.0.5:1", outbound=False, connection_uid=1, now=now)


def test_further_connections_are_announced_together_when_no_more_come() -> None:
    node = well_connected_node()
    for remote, now in ((5, 6.0), (6, 6.2), (7, 6.4)):
        add_with_connections(node, remote, 4, now)
        assert sent_topology(node, 2, now) == {}
    node.on_wake(6.7)
    assert sent_topology(node, 2, 6.7)[US].linked == set(range(1, 8))


def test_a_large_mesh_hears_of_further_connections_seldom_and_of_lost_ones_at_once() -> None:
    node = well_connected_node()
    node.receive(1, Tag.GOSSIP, topology_message(1, replace(described(1, *range(2, 200)), version=99)), 5)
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
    assert 6 in sent_topology(node, 2, 130)[US].linked, "a host that restarted is soon known to be back"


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


def test_while_dials_are_paced_further_connections_wait_and_periodic_gossip_has_no_topology() -> None:
    node = well_connected_node(discovery=True)
    node.receive(1, Tag.GOSSIP, topology_message(1, described(1, *range(2, 200), version=99)), 5)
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


def test_a_connection_that_the_remote_has_not_announced_yet_is_not_taken_for_closed() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 4, 6)
    for version, remotes, has_closed in ((2, (1,), False), (3, (1, US), False), (4, (1,), True)):
        node.receive(1, Tag.GOSSIP, topology_message(1, described(5, *remotes, version=version)), 7)
        assert node.has_closed(5) is has_closed


def test_the_first_connections_of_a_peer_are_announced_at_once() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 3, 6)
    assert 5 in sent_topology(node, 2, 6)[US].linked


def test_a_peer_that_was_only_mentioned_is_not_sent_the_whole_topology() -> None:
    node = well_connected_node()
    add_with_connections(node, 5, 3, 6)
    assert set(sent_topology(node, 5, 6)) == {US}


def test_periodic_gossip_of_a_full_mesh_goes_to_few_and_repeats_nothing_that_they_were_told() -> None:
    node, everybody = new_node(), set(range(1, 41))
    for remote in everybody - {US}:
        add(node, remote, remote)
        node.receive(
            remote, Tag.GOSSIP, topology_message(remote, described(remote, *everybody - {remote})), 0
        )
    node.on_wake(31)
    for remote in everybody:
        node.send_pending(remote, 31)
    node.on_wake(62)
    sent = {remote: set(peers) for remote in everybody if (peers := sent_topology(node, remote, 62))}
    assert len(sent) == 4
    assert all(names == {US, remote} for remote, names in sent.items())


def test_nobody_is_dialled_while_a_neighbour_is_busy_with_many_newcomers(node: MeshNode) -> None:
    add(node, 1, 20)
    for now, is_established in ((1, False), (2, True)):
        hub = described(20, *range(1, 11), version=now, established=is_established)
        node.receive(1, Tag.GOSSIP, topology_message(20, hub), now)
        assert any(isinstance(event, Dial) for event in events(node)) is is_established
