"""Checksum and segmentation offload for frames read from a TAP device."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.checksum_offload import (
    GSO_TCPV4,
    NEEDS_CHECKSUM,
    NO_OFFLOAD,
    VIRTIO,
    complete_checksum,
    parse_captured,
    pseudo_header_sum,
    unfinished_header,
)
from weave_cli.router.datapath.forwarder.tcp_segments import SegmentJoiner

MACS = bytes(range(12))
ADDRESSES = bytes((10, 32, 1, 1, 10, 32, 2, 1))
TCP, UDP = 6, 17


def unfinished(
    protocol: int, payload: bytes, *, flags: int = 0x18, df: bool = True, tag: bytes = b""
) -> bytes:
    """A frame as the kernel passes it to a device with offloads."""
    if protocol == TCP:
        transport = bytes((0x9C, 0x40, 0, 80)) + (0xFFFFFF00).to_bytes(4, "big") + bytes(4)
        transport += bytes((0x80, flags, 1, 0, 0, 0, 0, 0)) + bytes(range(12))
        at = 16
    else:
        transport = bytes((0x9C, 0x40, 0, 53)) + (8 + len(payload)).to_bytes(2, "big") + bytes(2)
        at = 6
    length = len(transport) + len(payload)
    partial = pseudo_header_sum(ADDRESSES, protocol, length)
    transport = transport[:at] + partial + transport[at + 2 :]
    ip = b"\x45\0" + (20 + length).to_bytes(2, "big") + b"\xff\xff" + (b"\x40\0" if df else b"\0\0")
    ip += bytes((64, protocol, 0, 0)) + ADDRESSES
    ip = ip[:10] + internet_checksum(ip).to_bytes(2, "big") + ip[12:]
    return MACS + tag + b"\x08\0" + ip + transport + payload


def is_valid(frame: bytes, ip: int = 14) -> bool:
    """Whether the length and both checksums are correct."""
    packet = frame[ip:]
    pseudo = packet[12:20] + bytes((0, packet[9])) + (len(packet) - 20).to_bytes(2, "big")
    return (
        int.from_bytes(packet[2:4], "big") == len(packet)
        and internet_checksum(packet[:20]) == 0
        and internet_checksum(pseudo + packet[20:]) == 0
    )


@given(st.sampled_from((TCP, UDP)), st.binary(max_size=100))
def test_checksums_are_completed(protocol: int, payload: bytes) -> None:
    frame = unfinished(protocol, payload)
    captured = parse_captured(VIRTIO.pack(NEEDS_CHECKSUM, 0, 0, 0, 34, {TCP: 16, UDP: 6}[protocol]) + frame)
    assert captured == ((frame,), True)
    assert not is_valid(frame) and is_valid(complete_checksum(frame))


def test_complete_frames_are_unchanged() -> None:
    assert parse_captured(NO_OFFLOAD + MACS) == ((MACS,), False)


@pytest.mark.parametrize("df", [True, False])
@pytest.mark.parametrize("tag", [b"", b"\x81\0\0\x07"], ids=["plain", "vlan"])
@pytest.mark.parametrize("size", [1, 100, 101, 300, 350])
def test_large_segments_are_split(df: bool, tag: bytes, size: int) -> None:
    payload = bytes(number & 0xFF for number in range(size))
    start = 34 + len(tag)
    large = unfinished(TCP, payload, df=df, tag=tag)
    header = VIRTIO.pack(NEEDS_CHECKSUM, GSO_TCPV4, start + 32, 100, start, 16)
    frames, is_unfinished = parse_captured(header + large)
    assert is_unfinished == (not tag)
    whole = [complete_checksum(frame) for frame in frames]
    assert all(is_valid(frame, start - 20) for frame in whole)
    assert b"".join(frame[start + 32 :] for frame in frames) == payload
    assert [len(frame) - start - 32 for frame in frames] == [100] * (size // 100) + [size % 100] * (
        size % 100 > 0
    )
    numbers = [int.from_bytes(frame[start + 4 : start + 8], "big") for frame in frames]
    assert numbers == [(0xFFFFFF00 + 100 * index) & 0xFFFFFFFF for index in range(len(frames))]
    assert [frame[start + 13] for frame in frames] == [0x10] * (len(frames) - 1) + [0x18]
    identifications = {frame[start - 16 : start - 14] for frame in frames}
    assert len(identifications) == (1 if df else len(frames))


def test_split_segments_are_joined_again() -> None:
    large = unfinished(TCP, bytes(350))
    frames, _ = parse_captured(VIRTIO.pack(NEEDS_CHECKSUM, GSO_TCPV4, 66, 100, 34, 16) + large)
    joiner = SegmentJoiner()
    written = [parts for frame in frames for parts in joiner.add(frame, is_unfinished=True)]
    assert [b"".join(parts) for parts in written] == [
        VIRTIO.pack(NEEDS_CHECKSUM, GSO_TCPV4, 66, 100, 34, 16) + large
    ]


@pytest.mark.parametrize("corrupted", [None, 1, 2, 3], ids=str)
def test_fast_path_joins_like_the_slow_path(corrupted: int | None) -> None:
    large = unfinished(TCP, bytes(range(250)) * 2)
    frames = list(parse_captured(VIRTIO.pack(NEEDS_CHECKSUM, GSO_TCPV4, 66, 100, 34, 16) + large).frames)
    if corrupted is not None:
        changed = bytearray(frames[corrupted])
        changed[40 + corrupted * 4] ^= 1  # sequence number, window, or options
        frames[corrupted] = bytes(changed)
    slow, fast = SegmentJoiner(), SegmentJoiner()
    expected, written = [], []
    for frame in frames:
        expected += slow.add(frame, is_unfinished=True)
        if not fast.extend_latest(b"before" + frame, 6):
            written += fast.add(frame, is_unfinished=True)
    assert written + fast.flush() == expected + slow.flush()


def test_kernel_completes_a_single_unfinished_frame() -> None:
    for protocol, location in ((TCP, (34, 16)), (UDP, (34, 6))):
        frame = unfinished(protocol, b"alone")
        joiner = SegmentJoiner()
        written = [*joiner.add(frame, is_unfinished=True), *joiner.flush()]
        assert written == [[VIRTIO.pack(NEEDS_CHECKSUM, 0, 0, 0, *location), frame]]


@given(st.binary(max_size=200), st.binary(min_size=10, max_size=10))
def test_arbitrary_input_does_not_crash(frame: bytes, header: bytes) -> None:
    for start in (header, VIRTIO.pack(NEEDS_CHECKSUM, GSO_TCPV4, 0, 1, 34, 16)):
        frames, _ = parse_captured(start + frame)
        assert frames
    complete_checksum(frame)
    assert len(unfinished_header(frame)) == len(NO_OFFLOAD)
