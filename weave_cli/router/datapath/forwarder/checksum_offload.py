"""What a kernel leaves to network cards, done for a TAP device: checksums and large TCP segments. No I/O.

Frames travel with a virtio-net header between kernel and TAP device (linux/virtio_net.h, in the byte order of
the machine):

    byte 0    flags: 1, the checksum is to be completed
         1    kind: 1, TCP over IPv4
         2-3  length of all headers | 4-5 bytes of payload in a segment
         6-7  where the checksummed part begins | 8-9 where in it the checksum is

The checksum field of an unfinished frame has the sum of the pseudo header (RFC 9293, 3.1).
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

from weave_cli.net.checksum import internet_checksum
from weave_cli.router.datapath.forwarder.fragmentation import IPV4_ETHERTYPE

VIRTIO: Final = struct.Struct("=BBHHHH")
VIRTIO_HEADER_LEN: Final = VIRTIO.size
NO_OFFLOAD: Final = bytes(VIRTIO_HEADER_LEN)
NEEDS_CHECKSUM: Final = 1
GSO_TCPV4: Final = 1

PROTOCOL_TCP: Final = 6
_PROTOCOL_UDP: Final = 17
#: Where the checksum is in a header, by protocol.
_CHECKSUM_OFFSETS: Final = {PROTOCOL_TCP: 16, _PROTOCOL_UDP: 6}

_IP: Final = 14
_VLAN_TAGS: Final = (b"\x81\x00", b"\x88\xa8")
_VLAN_TAG_LEN: Final = 4
_DF: Final = 0x40
_FIN_PSH: Final = 0x09
_CHECKSUM_OF_NOTHING: Final = 0xFFFF


class Captured(NamedTuple):
    """A frame from the bridge, or the segments of a large one.

    `is_unfinished`: they are TCP or UDP over IPv4, without VLAN tag, and lack their checksum.
    """

    frames: Sequence[bytes]
    is_unfinished: bool = False


def parse_captured(data: bytes) -> Captured:
    """What was read from a TAP device, with its header. Checksums are completed in unusual frames."""
    frame = data[VIRTIO_HEADER_LEN:]
    if not data[0] & NEEDS_CHECKSUM:
        return Captured((frame,))
    _, kind, _, payload_len, start, offset = VIRTIO.unpack_from(data)
    frames = cut_segments(frame, start, payload_len) if kind == GSO_TCPV4 else (frame,)
    if _checksum_place(frame) == (start, offset):
        return Captured(frames, is_unfinished=True)
    return Captured([_complete(one, start, offset) for one in frames])


def complete_checksum(frame: bytes) -> bytes:
    """The whole frame for an unfinished one; others stay as they are."""
    place = _checksum_place(frame)
    return frame if place is None else _complete(frame, *place)


def unfinished_header(frame: bytes) -> bytes:
    """The header with which the kernel takes an unfinished frame."""
    place = _checksum_place(frame)
    return NO_OFFLOAD if place is None else VIRTIO.pack(NEEDS_CHECKSUM, 0, 0, 0, *place)


def cut_segments(frame: bytes, tcp: int, payload_len: int) -> Sequence[bytes]:
    """Cut a large TCP segment, whose TCP header begins at `tcp`, as a network card would; all are unfinished.

    With DF all get the same identification, which has no meaning then (RFC 6864).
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
    """What the checksum field of an unfinished frame contains."""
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


def _checksum_place(frame: bytes) -> tuple[int, int] | None:
    """Where the checksummed part begins, and the checksum in it; None unless TCP or UDP over IPv4."""
    if frame[12:14] != IPV4_ETHERTYPE or len(frame) < _IP + 20:
        return None
    start, offset = _IP + (frame[_IP] & 0x0F) * 4, _CHECKSUM_OFFSETS.get(frame[_IP + 9])
    return None if offset is None or start + offset + 2 > len(frame) else (start, offset)


def _complete(frame: bytes, start: int, offset: int) -> bytes:
    at = start + offset
    # 0 would mean that there is none
    checksum = internet_checksum(frame[start:]) or _CHECKSUM_OF_NOTHING
    return frame[:at] + checksum.to_bytes(2, "big") + frame[at + 2 :]
