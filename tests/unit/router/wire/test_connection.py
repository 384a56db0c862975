"""WireConnection against recorded Go routers, against itself, and with invalid input."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import pytest

from tests.unit.router.wire.endpoints import (
    HEADER,
    ONE,
    SESSION,
    TWO,
    by_bytes,
    each_chunking,
    events_of,
    exchange,
    in_uneven_parts,
    recorded_stream,
)
from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.errors import LocalProtocolError
from weave_cli.router.wire.connection import Closed, Introduced, Received, WireConnection
from weave_cli.router.wire.frames import MAX_FEATURES, MAX_MESSAGE, frame_message
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag

VERSION_1 = b"weave\1\1"


def acceptor(now: float = 0.0) -> WireConnection:
    return WireConnection(initiator=False, features=ONE, now=now)


def pair(now: float = 0.0) -> tuple[WireConnection, WireConnection]:
    """Two ends, introduced to each other."""
    ends = WireConnection(initiator=True, features=ONE, now=now), acceptor_two(now)
    exchange(*ends, now)
    assert [type(event) for end in ends for event in events_of(end)] == [Introduced, Introduced]
    return ends


def acceptor_two(now: float) -> WireConnection:
    return WireConnection(initiator=False, features=TWO, now=now)


@each_chunking
@pytest.mark.parametrize("session", SESSION, ids=[session["side"] for session in SESSION])
def test_recorded_router_is_understood(
    session: dict[str, Any], split: Callable[[bytes], Iterable[bytes]]
) -> None:
    wire = WireConnection(initiator=session["side"] == "acceptor", features=ONE, now=0.0)
    for piece in split(recorded_stream(session)):
        wire.receive(piece, 1.0)
    introduced, *received = events_of(wire)
    decoded = session["messages"][0]["decoded"]
    assert isinstance(introduced, Introduced)
    assert introduced.features == Features.from_map(decoded)
    assert introduced.connection_uid == int(decoded["ConnID"]) ^ ONE.conn_id
    sent = [bytes.fromhex(message["hex"]) for message in session["messages"][1:]]
    assert received == [Received(message[0], message[1:]) for message in sent if message[0] != Tag.HEARTBEAT]


@pytest.mark.parametrize(
    ("data", "reason", "code"),
    [
        (b"", "connection closed by peer while waiting for the protocol header", FailureCode.OTHER),
        (b"weave\2", "connection closed by peer while waiting for the protocol header", FailureCode.OTHER),
        (
            b"weave\1\2",
            "connection closed by peer while waiting for the encryption flag; "
            "were both launched with a password, or both without?",
            FailureCode.SUSPECTED_MISSING_PASSWORD,
        ),
        (HEADER, "connection closed by peer while waiting for the features", FailureCode.OTHER),
        (VERSION_1, "connection closed by peer while waiting for the features", FailureCode.OTHER),
    ],
)
def test_eof_reports_the_awaited_stage(data: bytes, reason: str, code: FailureCode) -> None:
    wire = acceptor()
    wire.receive(data, 1.0)
    wire.receive_eof(1.0)
    wire.receive_eof(1.0)
    assert events_of(wire) == [Closed(reason, code)]


def test_both_versions_are_offered_before_the_features_are_sent() -> None:
    wire = acceptor()
    assert wire.data_to_send() == b"weave\1\2"
    wire.receive(b"weave\1\2", 1.0)
    assert wire.data_to_send() == b"\0" + frame_message(ONE.encode())


@pytest.mark.parametrize(
    "message", [(4, b""), (7, b"\0\1"), (255, b"x" * 70_000), (6, bytes(range(256)) * 300)]
)
def test_messages_arrive_in_order(message: tuple[int, bytes]) -> None:
    one, two = pair()
    one.send(*message, now=1.0)
    one.send(5, b"after", now=1.0)
    for piece in in_uneven_parts(one.data_to_send()):
        two.receive(piece, 1.0)
    assert events_of(two) == [Received(*message), Received(5, b"after")]


def test_largest_message_is_delivered_and_larger_ones_are_rejected() -> None:
    one, two = pair()
    one.send(4, bytes(MAX_MESSAGE - 1), now=1.0)
    two.receive(one.data_to_send(), 1.0)
    (event,) = events_of(two)
    assert isinstance(event, Received)
    assert len(event.payload) == MAX_MESSAGE - 1
    with pytest.raises(LocalProtocolError, match="exceeds the limit"):
        one.send(4, bytes(MAX_MESSAGE), now=1.0)
    two.receive((MAX_MESSAGE + 1).to_bytes(4, "big"), 1.0)
    assert events_of(two) == [
        Closed(f"message of {MAX_MESSAGE + 1} bytes exceeds the limit of {MAX_MESSAGE}")
    ]


def test_oversized_features_are_rejected() -> None:
    wire = acceptor()
    wire.receive(HEADER + (MAX_FEATURES + 1).to_bytes(4, "big"), 1.0)
    assert events_of(wire) == [
        Closed(f"message of {MAX_FEATURES + 1} bytes exceeds the limit of {MAX_FEATURES}")
    ]


def test_empty_messages_and_heartbeats_produce_no_events() -> None:
    one, two = pair()
    del one
    two.receive(frame_message(b"") + frame_message(b"\0") + frame_message(b"\4x"), 1.0)
    assert events_of(two) == [Received(4, b"x")]


def test_nothing_can_be_sent_before_the_introduction() -> None:
    with pytest.raises(LocalProtocolError, match="before the introduction"):
        acceptor().send(4, b"", now=0.0)


def test_closed_connection_ignores_everything() -> None:
    one, two = pair()
    two.receive_eof(1.0)
    two.data_to_send()
    one.send(4, b"late", now=2.0)
    two.receive(one.data_to_send(), 2.0)
    two.send(4, b"late", now=2.0)
    two.on_wake(1e9)
    assert events_of(two) == [Closed("connection closed by peer")]
    assert two.data_to_send() == b""
    assert two.next_wake() is None


# Deadlines


def test_header_must_come_within_ten_seconds() -> None:
    wire = acceptor(now=100.0)
    assert wire.next_wake() == 110.0
    wire.receive(b"weave\2", 109.0)
    wire.on_wake(109.9)
    assert events_of(wire) == []
    wire.on_wake(110.0)
    assert events_of(wire) == [
        Closed("timeout: nothing received while waiting for the protocol header", FailureCode.TIMEOUT)
    ]


def test_features_must_come_within_a_minute_of_the_flag() -> None:
    wire = acceptor(now=100.0)
    wire.receive(HEADER, 105.0)
    assert wire.next_wake() == 165.0
    wire.receive(b"\0", 164.0)  # a partial length prefix does not extend the deadline
    wire.on_wake(165.0)
    assert events_of(wire) == [
        Closed("timeout: nothing received while waiting for the features", FailureCode.TIMEOUT)
    ]


def test_heartbeats_every_thirty_seconds_keep_both_ends_alive() -> None:
    ends = pair(now=0.0)
    now, beats = 0.0, 0
    while now < 600:
        wakes = [end.next_wake() for end in ends]
        assert all(wake is not None and wake > now for wake in wakes)
        now = min(wake for wake in wakes if wake is not None)
        for end in ends:
            end.on_wake(now)
        for end, other in (ends, ends[::-1]):
            data = end.data_to_send()
            beats += data.count(frame_message(b"\0"))
            other.receive(data, now)
    assert beats == 2 * 20
    assert [events_of(end) for end in ends] == [[], []]


def test_silence_of_a_minute_ends_the_connection() -> None:
    one, _ = pair(now=0.0)
    one.receive(frame_message(b"\0"), 50.0)
    for now in (60.0, 90.0, 109.9):
        one.on_wake(now)
    assert events_of(one) == []
    one.on_wake(110.0)
    assert events_of(one) == [
        Closed("timeout: nothing received while waiting for the messages", FailureCode.TIMEOUT)
    ]


def test_single_bytes_do_not_keep_a_connection_alive() -> None:
    one, _ = pair(now=0.0)
    for second, byte in enumerate(by_bytes(frame_message(bytes(100)))):
        one.receive(byte, float(second))
        one.on_wake(float(second))
        if second < 60:
            assert events_of(one) == []
    assert events_of(one) == [
        Closed("timeout: nothing received while waiting for the messages", FailureCode.TIMEOUT)
    ]
