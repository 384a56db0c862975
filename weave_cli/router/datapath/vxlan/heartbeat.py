"""The wire format of overlay `vxlan`: heartbeat frames and control messages.

Heartbeats take the same path as container frames, because a working TCP connection proves nothing about
VXLAN's UDP port. Sending them requires NET_RAW. The layout is in docs/protocol/overlay.md#vxlan.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from weave_cli.base.peer_names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.net.networks import HEARTBEAT_ETHERTYPE
from weave_cli.router.datapath.overlay.device_macs import heartbeat_mac, overlay_mac

ETHERTYPE: Final = HEARTBEAT_ETHERTYPE
ETHERNET_HEADER_LEN: Final = 14

SUB_TAG_ACKNOWLEDGED: Final = 0
SUB_TAG_LOSES_LARGE: Final = 1
#: Sub tag 2 is SUB_TAG_KEY in wireguard.py.
SUB_TAG_INTERVAL: Final = 3
SUB_TAG_ECHO_REQUEST: Final = 4
SUB_TAG_ECHO_REPLY: Final = 5
SUB_TAG_HELD: Final = 6

_VERSION: Final = 1
_BODY: Final = struct.Struct(">BBQ6s6sI")
_ACKNOWLEDGEMENT: Final = struct.Struct(">BI")


class HeartbeatKind(IntEnum):
    """How a heartbeat is sent, which determines what its arrival proves (see path_mtu.py)."""

    PLAIN = 0
    FULL_SIZE = 1
    LARGE = 2


_KINDS: Final = frozenset(HeartbeatKind)


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeat:
    """A heartbeat without its padding."""

    kind: HeartbeatKind
    uid: int
    sender: PeerName
    destination: PeerName
    number: int


def encode_heartbeat(heartbeat: Heartbeat, size: int = 0) -> bytes:
    """The frame, padded with zeros to `size` bytes."""
    frame = (
        bytes.fromhex(overlay_mac(heartbeat.destination).replace(":", ""))
        + bytes.fromhex(heartbeat_mac(heartbeat.sender).replace(":", ""))
        + ETHERTYPE.to_bytes(2, "big")
        + _BODY.pack(
            _VERSION,
            heartbeat.kind,
            heartbeat.uid,
            pack_peer_name(heartbeat.sender),
            pack_peer_name(heartbeat.destination),
            heartbeat.number,
        )
    )
    return frame.ljust(size, b"\0")


def decode_heartbeat(frame: bytes) -> Heartbeat | None:
    """The heartbeat in a received frame; None if it is something else with this ethertype."""
    body = frame[ETHERNET_HEADER_LEN : ETHERNET_HEADER_LEN + _BODY.size]
    if len(body) < _BODY.size:
        return None
    version, kind, uid, sender, destination, number = _BODY.unpack(body)
    if version != _VERSION or kind not in _KINDS:
        return None
    return Heartbeat(
        kind=HeartbeatKind(kind),
        uid=uid,
        sender=unpack_peer_name(sender),
        destination=unpack_peer_name(destination),
        number=number,
    )


def encode_acknowledgement(heartbeat: Heartbeat) -> bytes:
    """Body of the control message that acknowledges a heartbeat: its kind and number."""
    return _ACKNOWLEDGEMENT.pack(heartbeat.kind, heartbeat.number)


def decode_acknowledgement(body: bytes) -> tuple[int, int] | None:
    """Kind and number; None if the body is too short. Additional bytes are ignored."""
    if len(body) < _ACKNOWLEDGEMENT.size:
        return None
    kind, number = _ACKNOWLEDGEMENT.unpack_from(body)
    return kind, number
