"""A reference encoder and decoder for the list of frames in a sleeve packet."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.router.datapath.forwarder.sleeve_packets import FRAME_HEADER_LEN


@dataclass(frozen=True, slots=True)
class PeerFrame:
    """A frame with the peer that captured it and the one that delivers it."""

    source: PeerName
    destination: PeerName
    frame: bytes


def encode_frames(frames: Iterable[PeerFrame]) -> bytes:
    """The list of frames in a packet."""
    return b"".join(
        pack_peer_name(item.source)
        + pack_peer_name(item.destination)
        + len(item.frame).to_bytes(2, "big")
        + item.frame
        for item in frames
    )


def decode_frames(data: bytes) -> list[PeerFrame]:
    """The frames in a packet's list. Raises RemoteProtocolError if the list is truncated."""
    frames: list[PeerFrame] = []
    at, end = 0, len(data)
    while end - at >= FRAME_HEADER_LEN:
        start = at + FRAME_HEADER_LEN
        length = int.from_bytes(data[start - 2 : start], "big")
        if end - start < length:
            raise RemoteProtocolError(f"sleeve packet too short: frame of {length} bytes, {end - start} left")
        frames.append(
            PeerFrame(
                unpack_peer_name(data[at : at + 6]),
                unpack_peer_name(data[at + 6 : at + 12]),
                data[start : start + length],
            )
        )
        at = start + length
    if at != end:
        raise RemoteProtocolError(f"sleeve packet has {end - at} bytes of trailing garbage")
    return frames
