"""Introductions with and without a password, in both versions, with recorded Go routers and ours."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import pytest

from tests.unit.router.wire.endpoints import (
    INTROS,
    MISMATCH,
    ONE,
    SIDES,
    TWO,
    each_chunking,
    events_of,
    handshake,
    handshaken_pair,
    key_stream,
    make_secret,
    make_wire,
    replayed,
    stream_to,
)
from tests.vectors.load import load
from weave_cli.base.connection_failures import FailureCode
from weave_cli.router.wire.connection import Closed, Introduced, Received
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag
from weave_cli.router.wire.session_keys import Seal, Secret

DERIVATIONS = load("session-keys")["vectors"]
SUCCESSFUL = [
    "v2-plain", "v2-encrypted", "v2-encrypted-unicode-password", "v1-plain (acceptor speaks only 1)",
    "v1-encrypted",
]  # fmt: skip


# Session keys


@pytest.mark.parametrize("vector", DERIVATIONS, ids=[vector["password"] for vector in DERIVATIONS])
def test_session_keys_and_sealed_messages_are_those_of_go_routers(vector: dict[str, Any]) -> None:
    password = vector["password"].encode()
    ours = {side: Secret(password, bytes.fromhex(vector[f"private_{side}"])) for side in "ab"}
    for side, other in ("ab", "ba"):
        assert ours[side].public_key.hex() == vector[f"public_{side}"]
        remote = bytes.fromhex(vector[f"public_{other}"])
        for role, opposite in (SIDES, SIDES[::-1]):
            seal = ours[side].agree(remote, initiator=role == "initiator")
            assert seal.session_key.hex() == vector["session_key"]
            for sent in vector[f"sealed_by_{role}"]:
                assert seal.seal(bytes.fromhex(sent["plain"])).hex() == sent["sealed"]
            for sent in vector[f"sealed_by_{opposite}"]:
                assert seal.open(bytes.fromhex(sent["sealed"])).hex() == sent["plain"]


def test_secrets_do_not_appear_in_repr() -> None:
    secret = make_secret("wEaVe")
    (introduced, _) = (event for end in handshake("wEaVe", "wEaVe") for event in events_of(end))
    assert isinstance(introduced, Introduced)
    assert introduced.session_key is not None
    for text in (repr(secret), repr(introduced), repr(Seal(bytes(32), initiator=True))):
        assert "wEaVe" not in text
        assert repr(introduced.session_key) not in text


@each_chunking
@pytest.mark.parametrize("side", SIDES)
@pytest.mark.parametrize("name", SUCCESSFUL)
def test_recorded_introduction_succeeds(
    name: str, side: str, split: Callable[[bytes], Iterable[bytes]]
) -> None:
    vector = INTROS[name]
    other = next(item for item in SIDES if item != side)
    wire = replayed(vector, side, key_stream(vector, side))
    for piece in split(stream_to(vector, side)):
        wire.receive(piece, 1.0)
    introduced, *received = events_of(wire)
    assert isinstance(introduced, Introduced)
    parsed = vector[side]["features_received_parsed"]
    assert introduced.features == Features.from_map(parsed)
    assert introduced.connection_uid == int(parsed["ConnID"]) ^ int(vector[side]["features_sent"]["ConnID"])
    key = introduced.session_key
    assert (None if key is None else key.hex()) == vector[side].get("session_key")
    messages = [bytes.fromhex(item) for item in vector[f"messages_after_intro_{other}"]]
    assert received == [Received(item[0], item[1:]) for item in messages if item[0] != Tag.HEARTBEAT]


def both_have_passwords(vector: dict[str, Any]) -> bool:
    return bool(vector["password_initiator"]) and bool(vector["password_acceptor"])


@pytest.mark.parametrize("side", SIDES)
@pytest.mark.parametrize("name", SUCCESSFUL)
def test_our_bytes_match_those_of_the_recorded_side(name: str, side: str) -> None:
    """Go randomizes the order of features, so compare their size and everything after them."""
    vector = INTROS[name]
    wire = replayed(vector, side, key_stream(vector, side))
    wire.receive(stream_to(vector, side), 1.0)
    messages = [bytes.fromhex(item) for item in vector[f"messages_after_intro_{side}"]]
    # In version 1, the heartbeat that Go routers start with is our proof and has already been sent.
    is_proved = vector[side]["version"] == 1 and both_have_passwords(vector)
    for message in messages[1 if is_proved else 0 :]:
        wire.send(message[0], message[1:], 1.0)
    ours, theirs = wire.data_to_send(), bytes.fromhex(vector[side]["sent_hex"])
    sizes = vector[side]["write_sizes"]
    tail_size = sum(sizes[-len(vector[f"messages_after_intro_{side}"]) :])
    before = 40 if vector[f"password_{side}"] and vector[side]["version"] == 2 else 7
    assert len(ours) == len(theirs) == sum(sizes)
    # Byte 6 is the highest version offered. Ours is always 2; some recorded routers were limited to 1.
    assert ours[:before] == theirs[:6] + b"\x02" + theirs[7:before]
    assert ours[-tail_size:] == theirs[-tail_size:]


PEER_REQUIRES_PASSWORD = Closed(
    "no password specified, but peer requested an encrypted connection: it was launched with a password",
    FailureCode.PEER_REQUIRES_PASSWORD,
)
PEER_HAS_NO_PASSWORD = Closed(
    "password specified, but peer requested an unencrypted connection: it was launched without password",
    FailureCode.PEER_HAS_NO_PASSWORD,
)
FAILED = [
    ("v2-wrong-password", "acceptor", MISMATCH),
    ("v2-password-only-initiator", "acceptor", PEER_REQUIRES_PASSWORD),
    ("v2-password-only-acceptor", "acceptor", PEER_HAS_NO_PASSWORD),
    ("v2-password-only-acceptor", "initiator", PEER_REQUIRES_PASSWORD),
    ("v1-password-only-initiator", "initiator", PEER_HAS_NO_PASSWORD),
    ("v1-password-only-initiator", "acceptor", PEER_REQUIRES_PASSWORD),
    ("no-common-version", "acceptor", Closed("no common protocol version (ours: 2..2, theirs: 1..1)")),
    # In these two, the recorded peer closed the connection before sending its part.
    (
        "v2-wrong-password",
        "initiator",
        Closed(
            "connection closed by peer while waiting for the features; does it have our password?",
            FailureCode.SUSPECTED_WRONG_PASSWORD,
        ),
    ),
    (
        "v2-password-only-initiator",
        "initiator",
        Closed(
            "connection closed by peer while waiting for the encryption flag; "
            "were both launched with a password, or both without?",
            FailureCode.SUSPECTED_MISSING_PASSWORD,
        ),
    ),
]


@each_chunking
@pytest.mark.parametrize(("name", "side", "closed"), FAILED)
def test_recorded_failed_introduction_closes_with_the_reason(
    name: str, side: str, closed: Closed, split: Callable[[bytes], Iterable[bytes]]
) -> None:
    vector = INTROS[name]
    wire = replayed(vector, side, "".join(keypair["public"] for keypair in vector.get("keypairs", ())[:1]))
    for piece in split(stream_to(vector, side)):
        wire.receive(piece, 1.0)
    wire.receive_eof(1.0)
    assert events_of(wire) == [closed]
    assert closed.has_password == (closed not in (MISMATCH, PEER_REQUIRES_PASSWORD, PEER_HAS_NO_PASSWORD))
    assert wire.next_wake() is None


def test_every_recorded_introduction_is_covered() -> None:
    covered = {(name, side) for name in SUCCESSFUL for side in SIDES} | {
        (name, side) for name, side, _ in FAILED
    }
    # Our router never offers only version 1.
    assert covered | {("no-common-version", "initiator")} == {
        (name, side) for name in INTROS for side in SIDES
    }


# Between two of our routers


@pytest.mark.parametrize("password", [None, "wEaVe", "pässwörd ☃"])
@pytest.mark.parametrize("version", [1, 2])
def test_both_ends_are_introduced_and_exchange_messages(version: int, password: str | None) -> None:
    one, two = handshaken_pair(password, version=version)
    for sender, receiver in ((one, two), (two, one)):
        for number in range(20):
            sender.send(Tag.GOSSIP, bytes(number * 700), now=1.0)
        sender.on_wake(30.0)
        stream = sender.data_to_send()
        for at in range(0, len(stream), 1000):
            receiver.receive(stream[at : at + 1000], 30.0)
        assert events_of(receiver) == [Received(Tag.GOSSIP, bytes(number * 700)) for number in range(20)]


def test_version_1_sends_only_the_basic_features() -> None:
    wire = make_wire("wEaVe")
    wire.data_to_send()
    wire.receive(b"weave\1\1", 1.0)
    features, public_key = Features.decode_version_1(wire.data_to_send())
    assert features == Features(name=ONE.name, nickname=ONE.nickname, uid=ONE.uid, conn_id=ONE.conn_id)
    assert public_key == make_secret("wEaVe", seed=True).public_key


def test_encrypted_connection_sends_no_plaintext() -> None:
    one, two = make_wire("wEaVe"), make_wire("wEaVe", initiator=False, features=TWO)
    sent = b""
    while data := one.data_to_send():
        sent += data
        two.receive(data, 0.0)
        one.receive(two.data_to_send(), 0.0)
    one.send(Tag.GOSSIP, b"confidential payload", 1.0)
    sent += one.data_to_send()
    assert b"NickName" not in sent
    assert b"confidential" not in sent


@pytest.mark.parametrize("version", [1, 2])
def test_different_passwords_are_seen_at_both_ends(version: int) -> None:
    one, two = handshake("wEaVe", "w3av3", version=version)
    assert [events_of(end) for end in (one, two)] == [[MISMATCH]] * 2
