"""Checksum and TCP segmentation offload for a TAP device, which a network card would do. No I/O.

Each frame to or from the TAP device starts with a virtio-net header (linux/virtio_net.h, host byte order):

    byte 0    flags: 1 = the checksum must be completed
         1    GSO type: 1 = TCP over IPv4
         2-3  length of all headers | 4-5 payload bytes per segment
         6-7  start of the checksummed part | 8-9 offset of the checksum in that part

An "unfinished" frame is one that Linux calls CHECKSUM_PARTIAL: its checksum field holds only the sum of the
pseudo header (RFC 9293, 3.1).

The offloads are enabled only while a neighbour accepts unfinished frames. Otherwise they would gain nothing:
completing a checksum in Python takes 2.5 µs, as long as the kernel needs for segmentation.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.fragmentation import IPV4_ETHERTYPE

VIRTIO: Final = struct.Struct("=BBHHHH")
VIRTIO_HEADER_LEN: Final = VIRTIO.size
NO_OFFLOAD: Final = bytes(VIRTIO_HEADER_LEN)
NEEDS_CHECKSUM: Final = 1
GSO_TCPV4: Final = 1

PROTOCOL_TCP: Final = 6
_PROTOCOL_UDP: Final = 17
#: Offset of the checksum in the transport header, by protocol.
_CHECKSUM_OFFSETS: Final = {PROTOCOL_TCP: 16, _PROTOCOL_UDP: 6}

_IP: Final = 14
_VLAN_TAGS: Final = (b"\x81\x00", b"\x88\xa8")
_VLAN_TAG_LEN: Final = 4
_DF: Final = 0x40
_FIN_PSH: Final = 0x09
_ZERO_CHECKSUM: Final = 0xFFFF


class Captured(NamedTuple):
    """A frame from the bridge, or the segments of a large one.

    `is_unfinished`: the frames are TCP or UDP over IPv4 without a VLAN tag, and lack their checksum.
    """

    frames: Sequence[bytes]
    is_unfinished: bool = False


def parse_captured(data: bytes) -> Captured:
    """Parse one read from a TAP device. Only TCP and UDP over IPv4 are left unfinished."""
    frame = data[VIRTIO_HEADER_LEN:]
    if not data[0] & NEEDS_CHECKSUM:
        return Captured((frame,))
    _, kind, _, payload_len, start, offset = VIRTIO.unpack_from(data)
    frames = split_segments(frame, start, payload_len) if kind == GSO_TCPV4 else (frame,)
    if _locate_checksum(frame) == (start, offset):
        return Captured(frames, is_unfinished=True)
    return Captured([_complete(segment, start, offset) for segment in frames])


def complete_checksum(frame: bytes) -> bytes:
    """Complete the checksum of an unfinished frame. Other protocols are returned unchanged."""
    location = _locate_checksum(frame)
    return frame if location is None else _complete(frame, *location)


def unfinished_header(frame: bytes) -> bytes:
    """The virtio header that asks the kernel to complete the frame's checksum."""
    location = _locate_checksum(frame)
    return NO_OFFLOAD if location is None else VIRTIO.pack(NEEDS_CHECKSUM, 0, 0, 0, *location)


def split_segments(frame: bytes, tcp: int, payload_len: int) -> Sequence[bytes]:
    """Split a large TCP segment, whose TCP header starts at offset `tcp`, into unfinished frames.

    With DF set, all get the same IP identification, which is unused in that case (RFC 6864).
    """
    ip = _IP
    while frame[ip - 2 : ip] in _VLAN_TAGS:
        ip += _VLAN_TAG_LEN
    start = tcp + (frame[tcp + 12] >> 4) * 4 if len(frame) > tcp + 12 else len(frame)
    if payload_len == 0 or len(frame) <= start + payload_len:
        return (frame,)
    sequence = int.from_bytes(frame[tcp + 4 : tcp + 8], "big")
    identification = int.from_bytes(frame[ip + 4 : ip + 6], "big")
    step = 0 if frame[ip + 6] & _DF else 1
    header = bytearray(frame[:start])
    header[tcp + 13] &= ~_FIN_PSH
    before, after = _headers(header, ip, tcp, payload_len)
    frames = []
    last = start + (len(frame) - start - 1) // payload_len * payload_len
    for at in range(start, last, payload_len):
        if step:
            header[ip + 4 : ip + 6] = (identification & 0xFFFF).to_bytes(2, "big")
            before, after = _headers(header, ip, tcp, payload_len)
            identification += step
        number = (sequence + at - start & 0xFFFFFFFF).to_bytes(4, "big")
        frames.append(b"".join((before, number, after, frame[at : at + payload_len])))
    header[ip + 4 : ip + 6] = (identification & 0xFFFF).to_bytes(2, "big")
    header[tcp + 13] = frame[tcp + 13]
    before, after = _headers(header, ip, tcp, len(frame) - last)
    number = (sequence + last - start & 0xFFFFFFFF).to_bytes(4, "big")
    frames.append(b"".join((before, number, after, frame[last:])))
    return frames


def pseudo_header_sum(addresses: bytes, protocol: int, length: int) -> bytes:
    """The value of the checksum field in an unfinished frame."""
    pseudo = addresses + bytes((0, protocol)) + length.to_bytes(2, "big")
    return (0xFFFF - internet_checksum(pseudo)).to_bytes(2, "big")


def _headers(header: bytearray, ip: int, tcp: int, payload_len: int) -> tuple[bytes, bytes]:
    """The headers of a segment, before and after its sequence number."""
    end = len(header) + payload_len
    header[ip + 2 : ip + 4] = (end - ip).to_bytes(2, "big")
    header[ip + 10 : ip + 12] = b"\0\0"
    header[ip + 10 : ip + 12] = internet_checksum(bytes(header[ip:tcp])).to_bytes(2, "big")
    addresses = bytes(header[ip + 12 : ip + 20])
    header[tcp + 16 : tcp + 18] = pseudo_header_sum(addresses, PROTOCOL_TCP, end - tcp)
    return bytes(header[: tcp + 4]), bytes(header[tcp + 8 :])


def _locate_checksum(frame: bytes) -> tuple[int, int] | None:
    """Start of the checksummed part and offset of the checksum in it; None unless TCP or UDP over IPv4."""
    if frame[12:14] != IPV4_ETHERTYPE or len(frame) < _IP + 20:
        return None
    start = _IP + (frame[_IP] & 0x0F) * 4
    offset = _CHECKSUM_OFFSETS.get(frame[_IP + 9])
    return None if offset is None or start + offset + 2 > len(frame) else (start, offset)


def _complete(frame: bytes, start: int, offset: int) -> bytes:
    at = start + offset
    # 0 means "no checksum" in UDP.
    checksum = internet_checksum(frame[start:]) or _ZERO_CHECKSUM
    return frame[:at] + checksum.to_bytes(2, "big") + frame[at + 2 :]
