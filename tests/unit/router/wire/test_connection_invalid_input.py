"""Unauthenticated, corrupted and oversized input, in both protocol versions."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.unit.router.wire.endpoints import (
    HEADER,
    MISMATCH,
    SESSION,
    TWO,
    events_of,
    handshaken_pair,
    make_secret,
    make_wire,
    recorded_stream,
)
from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.errors import LocalProtocolError
from weave_cli.router.wire.connection import Closed, Introduced, Received, WireConnection
from weave_cli.router.wire.frames import MAX_FEATURES, MAX_MESSAGE, frame_message
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES, STRING, MapOf, SliceOf, StructOf
from weave_cli.router.wire.intro import FEATURES
from weave_cli.router.wire.messages import Tag
from weave_cli.router.wire.session_keys import KEY_SIZE


def unproven_introduction(key: bytes) -> bytes:
    """A version 1 introduction, which can be sent without knowing the password."""
    return b"weave\1\1" + TWO.encode_version_1(key)


def test_unauthenticated_features_are_not_reported_before_the_proof() -> None:
    wire = make_wire("wEaVe", initiator=False)
    attacker = make_secret("guess", seed=7)
    wire.receive(unproven_introduction(attacker.public_key), 1.0)
    assert events_of(wire) == []
    seal = attacker.agree(make_secret("wEaVe", seed=False).public_key, initiator=True)
    wire.receive(encode_stream((BYTES, seal.seal(b"\0"))), 2.0)
    assert events_of(wire) == [MISMATCH]


def test_peer_that_never_sends_its_proof_times_out() -> None:
    wire = make_wire("wEaVe", initiator=False)
    wire.receive(unproven_introduction(make_secret("guess", seed=7).public_key), 1.0)
    assert wire.next_wake() == 61.0
    wire.on_wake(61.0)
    assert events_of(wire) == [
        Closed("timeout: nothing received while waiting for the first encrypted message", FailureCode.TIMEOUT)
    ]


def test_unauthenticated_peer_cannot_send_a_large_message() -> None:
    wire = make_wire("wEaVe", initiator=False)
    wire.receive(unproven_introduction(make_secret("guess", seed=7).public_key) + b"\xfd\x04\0\1", 1.0)
    (closed,) = events_of(wire)
    assert isinstance(closed, Closed)
    assert "exceeds the limit" in closed.reason


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("damage", ["bit", "replay", "reflection", "order"])
def test_damaged_message_ends_the_connection(damage: str, version: int) -> None:
    one, two = handshaken_pair("wEaVe", version=version)
    for end in (one, two):
        end.send(Tag.GOSSIP, b"first", 1.0)
    first, reflected = one.data_to_send(), two.data_to_send()
    one.send(Tag.GOSSIP, b"other", 1.0)
    second = one.data_to_send()
    stream = {
        "bit": first + second[:-1] + bytes((second[-1] ^ 1,)),
        "replay": first + first,
        "reflection": reflected,
        "order": second,
    }[damage]
    two.receive(stream, 1.0)
    *received, closed = events_of(two)
    assert received == ([Received(Tag.GOSSIP, b"first")] if stream.startswith(first) else [])
    assert isinstance(closed, Closed)
    assert closed.reason.startswith("Unable to decrypt TCP msg")


@pytest.mark.parametrize(
    "key", [bytes(KEY_SIZE), b"\1" + bytes(KEY_SIZE - 1)], ids=["zero", "of small order"]
)
def test_low_order_public_key_closes_the_connection(key: bytes) -> None:
    wire = make_wire("wEaVe", initiator=False)
    wire.receive(b"weave\1\2\1" + key, 1.0)
    assert events_of(wire) == [Closed("the peer's public key is invalid")]


@pytest.mark.parametrize("key", ["", "00", "zz" * 32, "é" * 64, "0" * 65])
def test_invalid_version_1_public_key_is_rejected(key: str) -> None:
    wire = make_wire("wEaVe", initiator=False)
    wire.receive(b"weave\1\1" + encode_stream((FEATURES, TWO.to_map() | {"PublicKey": key})), 1.0)
    (closed,) = events_of(wire)
    assert isinstance(closed, Closed)
    assert "PublicKey is not a 32-byte key" in closed.reason


def test_size_limit_includes_the_encryption_overhead() -> None:
    one, two = handshaken_pair("wEaVe")
    overhead = len(frame_message(b"")) + 16 - 4
    one.send(4, bytes(MAX_MESSAGE - overhead - 1), now=1.0)
    two.receive(one.data_to_send(), 1.0)
    (event,) = events_of(two)
    assert isinstance(event, Received)
    with pytest.raises(LocalProtocolError, match="exceeds the limit"):
        one.send(4, bytes(MAX_MESSAGE - overhead), now=1.0)


def test_largest_version_1_message_is_delivered() -> None:
    one, two = handshaken_pair(None, version=1)
    one.send(4, bytes(MAX_MESSAGE - 100), now=1.0)
    two.receive(one.data_to_send(), 1.0)
    (event,) = events_of(two)
    assert isinstance(event, Received)
    assert len(event.payload) == MAX_MESSAGE - 100


def version_1_acceptor() -> WireConnection:
    wire = make_wire(None, initiator=False)
    wire.receive(b"weave\1\1", 1.0)
    return wire


def test_types_of_version_1_cannot_grow_without_bound() -> None:
    wire = version_1_acceptor()
    names = 0
    while not (events := events_of(wire)):
        names += 1
        struct = StructOf(f"T{names}", ((f"F{names}", STRING),))
        definition = encode_stream((SliceOf(struct), []))[: -4 if names < 100 else None]
        wire.receive(definition, 1.0)
        assert names < MAX_FEATURES
    (closed,) = events
    assert isinstance(closed, Closed)


def test_definitions_that_never_end_are_refused_at_the_limit() -> None:
    wire = version_1_acceptor()
    body = (
        b"\xff\x83" + b"\1" * 60
    )  # a definition with an invalid body, which is not parsed until a value arrives
    for _ in range(MAX_FEATURES // (len(body) + 1) + 1):
        wire.receive(bytes((len(body),)) + body, 1.0)
    (closed,) = events_of(wire)
    assert isinstance(closed, Closed)
    assert "exceeds the limit" in closed.reason


def test_version_1_rejects_definitions_after_the_features() -> None:
    _, two = handshaken_pair(None, version=1)
    two.receive(encode_stream((MapOf(STRING, BYTES), {"a": b"b"})), 1.0)
    (closed,) = events_of(two)
    assert isinstance(closed, Closed)
    assert "gob" in closed.reason


@pytest.mark.parametrize(
    "piece",
    [
        b"\xf7" + b"\xff" * 9,  # a count of nine bytes
        b"\xf8" + b"\xff" * 8,  # 16 exbibytes
        b"\xfc\x7f\xff\xff\xff",
        b"\0",
        b"\2\x0a\0",  # a byte slice without its length
        b"\5\x0a\0\xfe\xff\xff",  # more bytes than the message has
        b"\5\x0a\0\1xx",
        encode_stream((BYTES, b"x"))[:-1],
    ],
)
def test_impossible_sizes_are_rejected(piece: bytes) -> None:
    _, two = handshaken_pair(None, version=1)
    two.receive(piece, 1.0)
    two.receive_eof(1.0)
    (closed,) = events_of(two)
    assert isinstance(closed, Closed)


PIECES = st.one_of(
    st.binary(max_size=60),
    st.sampled_from(
        [
            b"weave\1\1",
            b"weave\1\2",
            HEADER,
            b"\1" + make_secret("wEaVe").public_key,
            encode_stream((FEATURES, TWO.to_map())),
            encode_stream((FEATURES, TWO.to_map() | {"PublicKey": make_secret("x").public_key.hex()})),
            encode_stream((BYTES, b"\4payload")),
            encode_stream((BYTES, bytes(16))),
            frame_message(bytes(40)),
            frame_message(TWO.encode()),
            frame_message(b""),
            frame_message(b"\4payload"),
            b"\xff\xff\xff\xff",
            recorded_stream(SESSION[1])[:900],
        ]
    ),
)


@settings(max_examples=400, deadline=None)
@given(
    pieces=st.lists(PIECES, max_size=7),
    password=st.sampled_from([None, "wEaVe"]),
    known=st.sampled_from([None, 1, 2]),
)
def test_any_input_closes_the_connection_at_most_once(
    pieces: list[bytes], password: str | None, known: int | None
) -> None:
    wire = (
        make_wire(password, initiator=False) if known is None else handshaken_pair(password, version=known)[1]
    )
    for second, piece in enumerate(pieces):
        wire.receive(piece, float(second))
    events = events_of(wire)
    assert all(not isinstance(event, Closed) for event in events[:-1])
    assert sum(isinstance(event, Introduced) for event in events) <= 1
    assert all(event.reason for event in events if isinstance(event, Closed))
    if known and password:
        assert not any(isinstance(event, Received) for event in events)
