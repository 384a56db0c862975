from __future__ import annotations

import random

import pytest

from tests.fakes.gossip import FakeWordChannel
from weave_cli.base.errors import LocalProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.channels import Channels
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Peer, PeerTable, TopologyLink
from weave_cli.router.mesh.routes import Routes
from weave_cli.router.wire.messages import Gossip, Tag, Unicast, encode_gossip, encode_unicast

US = PeerName(1)


class Hub:
    """The local peer with neighbours 2, 3 and 4, which know no other peer except 5, a neighbour of 2."""

    def __init__(self) -> None:
        table = PeerTable(Peer(name=US, uid=1))
        local_peer = LocalPeer(table[US], table, connection_limit=0, rng=random.Random(0))
        self.outboxes: dict[int, Outbox] = {}
        for name in (2, 3, 4):
            self.outboxes[name] = Outbox(US, lambda: None)
            local_peer.add(
                LocalConnection(
                    conn_id=name,
                    remote=PeerName(name),
                    remote_uid=name,
                    address=f"10.0.0.{name}:6783",
                    outbound=True,
                    uid=name,
                    outbox=self.outboxes[name],
                )
            )
        back = (self.link(1),)
        table.apply(
            [
                Peer(name=PeerName(2), version=1, links=(*back, self.link(5))),
                *(Peer(name=PeerName(name), version=1, links=back) for name in (3, 4)),
                Peer(name=PeerName(5), version=1, links=(self.link(2),)),
            ]
        )
        self.channels = Channels(local_peer, Routes(US, table), random.Random(0))
        self.words = FakeWordChannel()
        self.channels.open("words", self.words)

    @staticmethod
    def link(remote: int) -> TopologyLink:
        return TopologyLink(remote=PeerName(remote), address="", outbound=True, established=True)

    def sent(self) -> dict[int, list[tuple[int, bytes]]]:
        taken = {name: outbox.take(0.0) for name, outbox in self.outboxes.items()}
        return {name: messages for name, messages in taken.items() if messages}


@pytest.fixture
def hub() -> Hub:
    return Hub()


def gossip(source: int, data: bytes, channel: str = "words") -> bytes:
    return encode_gossip(Gossip(channel=channel, source=PeerName(source), data=data))


def unicast(source: int, destination: int, channel: str = "words", data: bytes = b"x") -> bytes:
    return encode_unicast(
        Unicast(channel=channel, source=PeerName(source), destination=PeerName(destination), data=data)
    )


def test_unicasts_are_delivered_or_forwarded(hub: Hub) -> None:
    hub.channels.receive(Tag.UNICAST, unicast(5, 1), 0)
    assert hub.words.unicasts == [(5, b"x")]
    assert hub.sent() == {}
    payload = unicast(3, 5, "anything")
    hub.channels.receive(Tag.UNICAST, payload, 0)
    assert hub.sent() == {2: [(Tag.UNICAST, payload)]}


def test_unroutable_unicasts_are_dropped(hub: Hub) -> None:
    hub.channels.receive(Tag.UNICAST, unicast(3, 77), 0)
    hub.channels.receive(Tag.UNICAST, unicast(3, 1, "unknown"), 0)
    assert hub.sent() == {} and hub.words.unicasts == []


def test_empty_unicasts_are_never_sent(hub: Hub) -> None:
    with pytest.raises(LocalProtocolError, match="empty unicast on channel words"):
        hub.channels.unicast("words", PeerName(5), b"")
    hub.channels.receive(Tag.UNICAST, unicast(3, 5, data=b""), 0)
    assert hub.sent() == {}


def test_broadcasts_are_delivered_and_relayed(hub: Hub) -> None:
    hub.channels.receive(Tag.BROADCAST, gossip(5, b"a"), 0)
    assert hub.words.broadcasts == [(5, frozenset({"a"}))]
    assert hub.sent() == {name: [(Tag.BROADCAST, gossip(5, b"a"))] for name in (3, 4)}


def test_own_broadcasts_are_not_relayed(hub: Hub) -> None:
    for channel in ("words", "unknown"):
        hub.channels.receive(Tag.BROADCAST, gossip(1, b"a", channel), 0)
    assert hub.sent() == {} and hub.words.broadcasts == []


def test_only_new_gossip_is_relayed(hub: Hub) -> None:
    hub.words.known = {"a"}
    hub.channels.receive(Tag.GOSSIP, gossip(2, b"a\nb"), 0)
    assert hub.sent() == {name: [(Tag.GOSSIP, gossip(1, b"b"))] for name in (3, 4)}
    hub.channels.receive(Tag.GOSSIP, gossip(3, b"a\nb"), 0)
    assert hub.sent() == {}


def test_unknown_channels_are_relayed_unchanged(hub: Hub) -> None:
    hub.channels.receive(Tag.BROADCAST, gossip(5, b"\xff\x00", "unknown"), 0)
    assert hub.sent() == {name: [(Tag.BROADCAST, gossip(5, b"\xff\x00", "unknown"))] for name in (3, 4)}
    hub.channels.receive(Tag.GOSSIP, gossip(3, b"\xff", "unknown"), 0)
    assert hub.sent() == {name: [(Tag.GOSSIP, gossip(1, b"\xff", "unknown"))] for name in (2, 4)}


def test_unknown_gossip_is_relayed_once(hub: Hub) -> None:
    hub.channels.receive(Tag.GOSSIP, gossip(3, b"s", "unknown"), 100)
    assert hub.sent()
    hub.channels.receive(Tag.GOSSIP, gossip(2, b"s", "unknown"), 129)
    assert hub.sent() == {}
    hub.channels.receive(Tag.GOSSIP, gossip(2, b"s", "other"), 129)
    assert set(hub.sent()) == {3, 4}
    hub.channels.receive(Tag.GOSSIP, gossip(2, b"s", "unknown"), 131)
    assert set(hub.sent()) == {3, 4}
