"""Introductions of routers with two passwords: with each other, with one password, and with Go routers."""

from __future__ import annotations

import random

import pytest

from tests.unit.router.wire.endpoints import (
    INTROS,
    MISMATCH,
    ONE,
    SIDES,
    TWO,
    events_of,
    exchange,
    key_stream,
    replayed,
    stream_to,
)
from weave_cli.router.wire.connection import Introduced, Received, WireConnection
from weave_cli.router.wire.intro import HEADER_SIZE
from weave_cli.router.wire.messages import Tag
from weave_cli.router.wire.session_keys import KEY_SIZE, Secret


def meet(initiator: str, acceptor: str, *, version: int = 2) -> tuple[WireConnection, WireConnection]:
    """Two ends that have sent everything. Each letter is a password, the preferred one first."""

    def wire_of(passwords: str, *, is_initiator: bool) -> WireConnection:
        passwords_bytes = [letter.encode() for letter in passwords]
        key = random.Random(is_initiator).randbytes(KEY_SIZE)
        secret = Secret(passwords_bytes[0], key, passwords_bytes[1] if len(passwords_bytes) > 1 else None)
        features = ONE if is_initiator else TWO
        return WireConnection(initiator=is_initiator, features=features, now=0.0, secret=secret)

    ends = wire_of(initiator, is_initiator=True), wire_of(acceptor, is_initiator=False)
    if version == 1:
        for end in ends:
            end.data_to_send()
            end.receive(b"weave\1\1", 0.0)
    exchange(*ends, 0.0)
    return ends


@pytest.mark.parametrize(
    ("initiator", "acceptor", "is_old"),
    [
        ("NO", "O", (True, False)),
        ("O", "NO", (False, True)),
        ("NO", "N", (False, False)),
        ("N", "NO", (False, False)),
        ("NO", "NO", (False, False)),
        ("NO", "ON", (False, True)),
        ("ON", "NO", (False, True)),
        ("ON", "N", (True, False)),
        # A second rotation started before the first was complete.
        ("XN", "NO", (True, False)),
        ("NO", "XN", (False, True)),
        ("NO", "XO", (True, True)),
    ],
)
@pytest.mark.guarantees("one host at a time")
def test_hosts_connect_if_they_have_a_password_in_common(
    initiator: str, acceptor: str, is_old: tuple[bool, bool]
) -> None:
    ends = meet(initiator, acceptor)
    introduced = [event for end in ends for event in events_of(end)]
    assert [event.uses_old_password for event in introduced if isinstance(event, Introduced)] == list(is_old)
    assert introduced[0].session_key == introduced[1].session_key  # type: ignore[union-attr]
    for sender, receiver in (ends, ends[::-1]):
        for text in (b"first", b"second"):
            sender.send(Tag.GOSSIP, text, 1.0)
        receiver.receive(sender.data_to_send(), 1.0)
        assert events_of(receiver) == [Received(Tag.GOSSIP, b"first"), Received(Tag.GOSSIP, b"second")]


@pytest.mark.parametrize(("initiator", "acceptor"), [("NO", "X"), ("X", "NO"), ("NO", "XY")])
def test_both_ends_see_that_no_password_is_common(initiator: str, acceptor: str) -> None:
    ends = meet(initiator, acceptor)
    assert [events_of(end) for end in ends] == [[MISMATCH]] * 2


@pytest.mark.parametrize(("initiator", "acceptor"), [("NO", "O"), ("O", "NO")])
def test_old_password_is_accepted_in_version_1(initiator: str, acceptor: str) -> None:
    ends = meet(initiator, acceptor, version=1)
    assert [type(event) for end in ends for event in events_of(end)] == [Introduced, Introduced]


@pytest.mark.parametrize("position", [0, 1], ids=["new", "old"])
@pytest.mark.parametrize("side", SIDES)
@pytest.mark.parametrize("name", ["v2-encrypted", "v1-encrypted"])
def test_recorded_go_router_is_accepted_with_either_password(name: str, side: str, position: int) -> None:
    vector = INTROS[name]
    wire = replayed(vector, side, key_stream(vector, side))
    known = wire._secret
    assert known is not None
    passwords_bytes = (known.password, b"another")[:: 1 if position == 0 else -1]
    wire = WireConnection(
        initiator=side == "initiator",
        features=wire._features,
        now=0.0,
        secret=Secret(passwords_bytes[0], known.private_key, passwords_bytes[1]),
    )
    wire.receive(stream_to(vector, side), 1.0)
    introduced = events_of(wire)[0]
    assert isinstance(introduced, Introduced)
    assert introduced.uses_old_password == bool(position)
    assert introduced.session_key is not None
    assert introduced.session_key.hex() == vector[side]["session_key"]
    # The size is that of a router with one password, so nothing was sent that the Go router cannot read.
    theirs = bytes.fromhex(vector[side]["sent_hex"])
    tail_size = sum(vector[side]["write_sizes"][-len(vector[f"messages_after_intro_{side}"]) :])
    is_proved = vector[side]["version"] == 1
    assert is_proved or len(wire.data_to_send()) == len(theirs) - tail_size


def test_acceptor_with_two_passwords_sends_no_ciphertext_first() -> None:
    """A peer without a password gets nothing to test guesses against."""
    wire = WireConnection(
        initiator=False, features=ONE, now=0.0, secret=Secret(b"new", bytes(range(32)), b"old")
    )
    attacker = WireConnection(initiator=True, features=TWO, now=0.0, secret=Secret(b"x", bytes(range(1, 33))))
    wire.receive(attacker.data_to_send()[:HEADER_SIZE], 0.0)
    wire.receive(b"\1" + Secret(b"x", bytes(range(1, 33))).public_key, 0.0)
    assert len(wire.data_to_send()) == HEADER_SIZE + 1 + KEY_SIZE
