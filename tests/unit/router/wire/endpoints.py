"""Connection ends for the wire tests: connected in memory, or replaying recorded Go routers."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

import pytest

from tests.vectors.load import load
from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.wire.connection import Closed, Introduced, WireConnection, WireEvent
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

ONE = Features(name=PeerName(0x7A0000000001), nickname="host1", uid=1, conn_id=6, overlays=("vxlan",))
TWO = Features(name=PeerName(0x7A0000000002), nickname="hôte-二", uid=2, conn_id=5, extra={"Own": "key"})

SESSION = load("live-session")["vectors"]["tcp"]
INTROS = {vector["name"]: vector for vector in load("intro")["vectors"]}
HEADER = b"weave\2\2\0"
SIDES = ("initiator", "acceptor")


def events_of(wire: WireConnection) -> list[WireEvent]:
    return list(iter(wire.next_event, None))


def exchange(one: WireConnection, other: WireConnection, now: float) -> None:
    """Deliver data in both directions until neither end has more to send."""
    while True:
        there, back = one.data_to_send(), other.data_to_send()
        if not there and not back:
            return
        other.receive(there, now)
        one.receive(back, now)


def whole(data: bytes) -> Iterator[bytes]:
    yield data


def by_bytes(data: bytes) -> Iterator[bytes]:
    for at in range(len(data)):
        yield data[at : at + 1]


def in_uneven_parts(data: bytes) -> Iterator[bytes]:
    for at in range(0, len(data), 7):
        yield data[at : at + 7]


each_chunking = pytest.mark.parametrize("split", [whole, by_bytes, in_uneven_parts])


def recorded_stream(session: dict[str, Any]) -> bytes:
    messages = (frame_message(bytes.fromhex(message["hex"])) for message in session["messages"])
    return bytes.fromhex(session["header_hex"]) + b"".join(messages)


def make_secret(password: str, seed: int = 1) -> Secret:
    return Secret(password.encode(), random.Random(seed).randbytes(KEY_SIZE))


def make_wire(
    password: str | None, *, initiator: bool = True, lowest_version: int = 1, features: Features = ONE
) -> WireConnection:
    return WireConnection(
        initiator=initiator,
        features=features,
        now=0.0,
        secret=None if password is None else make_secret(password, seed=initiator),
        lowest_version=lowest_version,
    )


def handshake(
    one: str | None, other: str | None, *, version: int = 2
) -> tuple[WireConnection, WireConnection]:
    """Two ends after the handshake, whether or not it succeeded."""
    ends = make_wire(one), make_wire(other, initiator=False, features=TWO)
    if version == 1:
        for end in ends:
            # As if the header of the other side had offered nothing above version 1.
            end.data_to_send()
            end.receive(b"weave\1\1", 0.0)
    exchange(*ends, 0.0)
    return ends


def handshaken_pair(password: str | None, *, version: int = 2) -> tuple[WireConnection, WireConnection]:
    """Two ends introduced to each other."""
    ends = handshake(password, password, version=version)
    assert [type(event) for end in ends for event in events_of(end)] == [Introduced, Introduced]
    return ends


# Recorded Go routers


def replayed(vector: dict[str, Any], side: str, stream: str) -> WireConnection:
    """Our end in the place of a recorded side, with its features, password, key pair and versions."""
    sent = bytes.fromhex(vector[side]["sent_hex"])
    password = vector[f"password_{side}"]
    secret = None
    if password:
        (private_key,) = (
            bytes.fromhex(keypair["private"]) for keypair in vector["keypairs"] if keypair["public"] in stream
        )
        secret = Secret(password.encode(), private_key)
    return WireConnection(
        initiator=side == "initiator",
        features=Features.from_map(vector[side]["features_sent"]),
        now=0.0,
        secret=secret,
        lowest_version=sent[5],
    )


def stream_to(vector: dict[str, Any], side: str) -> bytes:
    """The bytes that the side received. If it offered only version 1, the peer's header is capped at that."""
    own = bytes.fromhex(vector[side]["sent_hex"])
    other = bytes.fromhex(vector[next(candidate for candidate in SIDES if candidate != side)]["sent_hex"])
    return other[:6] + bytes((min(own[6], other[6]),)) + other[7:]


def key_stream(vector: dict[str, Any], side: str) -> str:
    """Text that contains the side's public key in hex; version 1 sends the key as hex digits."""
    text: str = vector[side]["sent_hex"]
    return text + bytes.fromhex(text).decode("latin-1")


MISMATCH = Closed(
    "Unable to decrypt TCP msg: the password of the peer is not ours", FailureCode.WRONG_PASSWORD
)
