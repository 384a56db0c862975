"""Messages after the introduction: a tag and its payload (docs/protocol/mesh.md#messages)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.wire.gob_decode import decode_stream
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES, STRING, UINT


class Tag(IntEnum):
    """First byte of every message."""

    HEARTBEAT = 0
    OVERLAY_ESTABLISHED = 1
    OVERLAY_FRAGMENTATION = 2
    OVERLAY_MTU = 3
    GOSSIP = 4
    UNICAST = 5
    BROADCAST = 6
    OVERLAY_CONTROL = 7
    #: Sent only to routers that announce a host key (docs/protocol/members.md#connections).
    MEMBERS = 64


@dataclass(frozen=True, slots=True)
class Gossip:
    """Payload of GOSSIP (source is the neighbour that sends it) and BROADCAST (source is the originator)."""

    channel: str
    source: PeerName
    data: bytes


@dataclass(frozen=True, slots=True)
class Unicast:
    """Payload of UNICAST; relayed unchanged towards its destination."""

    channel: str
    source: PeerName
    destination: PeerName
    data: bytes


@dataclass(frozen=True, slots=True)
class OverlayControl:
    """Payload of OVERLAY_CONTROL; `index` is the position among the overlays that both sides support."""

    index: int
    sub_tag: int
    body: bytes


def encode_gossip(message: Gossip) -> bytes:
    """Encode the payload of GOSSIP or BROADCAST."""
    return encode_stream((STRING, message.channel), (UINT, message.source), (BYTES, message.data))


def decode_gossip(payload: bytes) -> Gossip:
    """Decode the payload of GOSSIP or BROADCAST. Raises RemoteProtocolError."""
    channel, source, data = decode_stream(payload, STRING, UINT, BYTES)
    return Gossip(channel, decode_peer(source), data)


def encode_unicast(message: Unicast) -> bytes:
    """Encode the payload of UNICAST."""
    return encode_stream(
        (STRING, message.channel), (UINT, message.source), (UINT, message.destination), (BYTES, message.data)
    )


def decode_unicast(payload: bytes) -> Unicast:
    """Decode the payload of UNICAST. Raises RemoteProtocolError."""
    channel, source, destination, data = decode_stream(payload, STRING, UINT, UINT, BYTES)
    return Unicast(channel, decode_peer(source), decode_peer(destination), data)


def encode_overlay_control(control: OverlayControl) -> bytes:
    """Encode the payload of OVERLAY_CONTROL: two bytes and the body."""
    return bytes((control.index, control.sub_tag)) + control.body


def decode_overlay_control(payload: bytes) -> OverlayControl:
    """Decode the payload of OVERLAY_CONTROL. Raises RemoteProtocolError where Go routers would crash."""
    if len(payload) < 2:
        raise RemoteProtocolError(f"overlay control message of {len(payload)} bytes")
    return OverlayControl(payload[0], payload[1], payload[2:])


def decode_peer(number: int) -> PeerName:
    if number >= 1 << 48:
        raise RemoteProtocolError(f"peer name of more than 6 bytes: {number:#x}")
    return PeerName(number)
