"""Digests in place of periodic gossip."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_nodes import features_of
from tests.unit.router.mesh.node_driver import US, events, new_node
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.digests import CHANNEL, DigestMessage, decode_message, encode_message
from weave_cli.router.mesh.events import CloseConnection
from weave_cli.router.mesh.gossip import Gossiper, Latest
from weave_cli.router.wire.messages import Tag, Unicast, decode_gossip, decode_unicast, encode_unicast

OTHER = PeerName(20)


class Large(Gossiper):
    def complete_state(self, now):
        return Latest({0: b"state"})

    def make_digest(self, now):
        return b"ours"

    def knows_digest(self, digest, now):
        return digest == b"ours"


def connect(**features):
    node = new_node()
    node.open_channel("large", Large())
    remote = features_of(OTHER, 20, extra=features)
    node.add_connection(1, remote, address="10.0.0.2:40000", outbound=False, connection_uid=5, now=0)
    assert take_sent(node) == [b"state"]
    return node


def take_sent(node):
    """The messages of the channel `digests`, and the data of the channel `large`."""
    sent = node.send_pending(1, 0)
    gossip = [decode_gossip(payload) for tag, payload in sent if tag == Tag.GOSSIP]
    unicasts = [decode_message(decode_unicast(payload).data) for tag, payload in sent if tag == Tag.UNICAST]
    return unicasts + [message.data for message in gossip if message.channel == "large"]


def receive(node, data, source=OTHER):
    data = encode_message(data) if isinstance(data, DigestMessage) else data
    node.receive(1, Tag.UNICAST, encode_unicast(Unicast(CHANNEL, source, US, data)), 30)
    return take_sent(node)


def test_a_router_without_the_feature_gets_the_state():
    node = connect()
    node.on_wake(30)
    assert take_sent(node) == [b"state"]


def test_the_state_follows_a_digest_on_request_and_only_once():
    node = connect(Digests="true")
    request = DigestMessage("large")
    assert receive(node, request) == []
    node.on_wake(30)
    assert take_sent(node) == [DigestMessage("large", b"ours")]
    assert receive(node, request) == [b"state"]
    assert receive(node, request) == []


@pytest.mark.parametrize(
    ("channel", "digest", "is_requested"),
    [("large", b"ours", False), ("large", b"other", True), ("topology", b"x", True), ("unknown", b"x", True)],
)
def test_gossip_is_requested_unless_its_digest_is_known(channel, digest, is_requested):
    sent = receive(connect(Digests="true"), DigestMessage(channel, digest))
    assert sent == [DigestMessage(channel)] * is_requested


def test_a_digest_from_a_peer_that_is_no_neighbour_is_ignored():
    assert receive(connect(Digests="true"), DigestMessage("large", b"other"), PeerName(30)) == []


def test_a_malformed_message_ends_the_connection():
    node = connect(Digests="true")
    receive(node, b"\xff")
    assert any(isinstance(event, CloseConnection) for event in events(node))
