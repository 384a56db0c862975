from __future__ import annotations

import pytest

from tests.fakes.gossip import words
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.wire.messages import Gossip, Tag, decode_gossip

US = PeerName(1)


@pytest.fixture
def outbox() -> Outbox:
    return Outbox(US, lambda: None)


def test_gossip_is_merged_until_it_is_taken(outbox: Outbox) -> None:
    outbox.add_gossip("c", words("a"))
    outbox.add_gossip("c", words("b"))
    outbox.add_gossip("d", words("x"))
    messages = [(tag, decode_gossip(payload)) for tag, payload in outbox.take(0.0)]
    assert messages == [
        (Tag.GOSSIP, Gossip(channel="c", source=US, data=b"a\nb")),
        (Tag.GOSSIP, Gossip(channel="d", source=US, data=b"x")),
    ]
    assert outbox.take(0.0) == []


def test_broadcasts_are_merged_per_source_and_follow_the_gossip(outbox: Outbox) -> None:
    outbox.add_broadcast("c", PeerName(2), words("a"))
    outbox.add_broadcast("c", PeerName(3), words("b"))
    outbox.add_broadcast("c", PeerName(2), words("c"))
    outbox.add_gossip("c", words("g"))
    messages = [(tag, decode_gossip(payload)) for tag, payload in outbox.take(0.0)]
    assert messages == [
        (Tag.GOSSIP, Gossip(channel="c", source=US, data=b"g")),
        (Tag.BROADCAST, Gossip(channel="c", source=PeerName(2), data=b"a\nc")),
        (Tag.BROADCAST, Gossip(channel="c", source=PeerName(3), data=b"b")),
    ]


def test_raw_messages_are_kept_unchanged_and_in_order(outbox: Outbox) -> None:
    for payload in (b"1", b"2", b"1"):
        outbox.add_raw(Tag.UNICAST, payload)
    assert outbox.take(0.0) == [(5, b"1"), (5, b"2"), (5, b"1")]


def test_messages_for_a_stuck_neighbour_are_dropped(outbox: Outbox) -> None:
    for _ in range(40):
        outbox.add_raw(Tag.UNICAST, bytes(1 << 20))
    for _ in range(200_000):
        outbox.add_raw(Tag.UNICAST, b"")
    taken = outbox.take(0.0)
    assert 31 <= sum(len(payload) for _, payload in taken) >> 20 <= 32
    assert len(taken) < 6000
    outbox.add_raw(Tag.UNICAST, b"again")
    assert outbox.take(0.0) == [(Tag.UNICAST, b"again")]


def test_pending_is_reported_once_until_taken() -> None:
    notifications: list[str] = []
    outbox = Outbox(US, lambda: notifications.append("pending"))
    outbox.add_gossip("c", words("a"))
    outbox.add_broadcast("c", US, words("a"))
    outbox.add_raw(Tag.UNICAST, b"")
    assert notifications == ["pending"]
    outbox.take(0.0)
    outbox.add_raw(Tag.UNICAST, b"")
    assert notifications == ["pending"] * 2
