"""A whole TCP connection: the resulting events must not depend on how the stream is split."""

from __future__ import annotations

from functools import cache
from typing import Final

from tests.fuzz.seeds import recorded
from weave_cli.base.peer_names import PeerName
from weave_cli.net.join_token import JOIN_HEADER
from weave_cli.router.wire.connection import Introduced, WireConnection, WireEvent
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.session_keys import Secret

_OURS: Final = Features(name=PeerName(1), nickname="us", uid=1, conn_id=1, overlays=("vxlan", "sleeve"))
_THEIRS: Final = Features(name=PeerName(2), nickname="them", uid=2, conn_id=2, short_id=2)

# Flags in the first byte. The second byte is the chunk size.
_INITIATOR, _PASSWORD, _INTRODUCED, _VERSION_1 = 1, 2, 4, 8


def seeds() -> list[bytes]:
    messages = b"".join(map(frame_message, (b"\x00", b"\x04gossip", b"\x07\x00\x01", b"")))
    results = [bytes((choice, 1)) + messages for choice in range(16) if choice & _INTRODUCED]
    for data in recorded("intro"):
        results += [bytes((choice, cut)) + data for choice in range(4) for cut in (0, 3)]
    return [*results, bytes((_PASSWORD, 3)) + JOIN_HEADER + frame_message(b"request") + b"more"]


def check(data: bytes) -> None:
    if len(data) < 2:
        return
    choice, cut, raw = data[0], data[1], data[2:]
    if choice & _INTRODUCED:
        raw = _introduced(choice & 15, raw)
    whole = len(raw) or 1
    assert _events(choice, raw, cut or whole) == _events(choice, raw, whole)


def _introduced(choice: int, data: bytes) -> bytes:
    """Return a valid handshake followed by `data`, which becomes one message if it must be encrypted."""
    if choice & _VERSION_1:
        secret, ours = _secret(choice, b"\x02"), _secret(choice, b"\x01")
        if secret is None or ours is None:
            return b"weave\x01\x01" + _THEIRS.encode_version_1(None) + data
        seal = secret.agree(ours.public_key, initiator=not choice & _INITIATOR)
        sent = b"weave\x01\x01" + _THEIRS.encode_version_1(secret.public_key)
        # The first sealed message is the proof of the password.
        return sent + b"".join(encode_stream((BYTES, seal.seal(message))) for message in (b"\0", data))
    if not choice & _PASSWORD:
        return _handshake_bytes(choice) + data
    us, them = _pair(choice)
    sent = _run_handshake(us, them)
    them.send(data[0] if data else 0, data[1:], 0.0)
    return sent + them.data_to_send()


@cache
def _handshake_bytes(choice: int) -> bytes:
    us, them = _pair(choice)
    return _run_handshake(us, them)


def _pair(choice: int) -> tuple[WireConnection, WireConnection]:
    them = WireConnection(
        initiator=not choice & _INITIATOR, features=_THEIRS, now=0.0, secret=_secret(choice, b"\x02")
    )
    return _us(choice), them


def _us(choice: int) -> WireConnection:
    return WireConnection(
        initiator=bool(choice & _INITIATOR), features=_OURS, now=0.0, secret=_secret(choice, b"\x01")
    )


def _secret(choice: int, byte: bytes) -> Secret | None:
    return Secret(password=b"secret", private_key=byte * 32) if choice & _PASSWORD else None


def _run_handshake(us: WireConnection, them: WireConnection) -> bytes:
    """Run the handshake and return everything that the remote side sent."""
    sent = b""
    while theirs := them.data_to_send():
        sent += theirs
        us.receive(theirs, 0.0)
        them.receive(us.data_to_send(), 0.0)
    return sent


def _events(choice: int, data: bytes, step: int) -> list[WireEvent]:
    connection = _us(choice)
    results = []
    for at in range(0, len(data), step):
        connection.receive(data[at : at + step], 0.0)
        while event := connection.next_event():
            results.append(event)
            if isinstance(event, Introduced):
                connection.send(4, b"ours", 0.0)
        connection.data_to_send()
    connection.on_wake(1000.0)
    return results
