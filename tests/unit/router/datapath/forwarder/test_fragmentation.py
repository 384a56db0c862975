"""IPv4 checksums, fragmentation and ICMP replies, checked against independent implementations."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.unit.router.datapath.forwarder.builders import DF, MACS, MORE, ip_frame, sum_of_words
from weave_cli.net.packets import internet_checksum
from weave_cli.router.datapath.forwarder.fragmentation import (
    fragment_frame,
    fragmentation_needed,
    has_df,
    ip_header_length,
)


@given(st.binary(max_size=300))
def test_checksum_matches_rfc_1071(data: bytes) -> None:
    even = data + bytes(len(data) % 2)
    assert internet_checksum(data) == 0xFFFF - sum_of_words(data)
    assert sum_of_words(even + internet_checksum(data).to_bytes(2, "big")) == 0xFFFF


@pytest.mark.parametrize(
    ("data", "checksum"), [(b"", 0xFFFF), (b"\0\0", 0xFFFF), (b"\xff\xff", 0), (b"\xff\xfe\0\1", 0)]
)
def test_positive_and_negative_zero_are_distinguished(data: bytes, checksum: int) -> None:
    assert internet_checksum(data) == checksum


def reassemble(fragments: list[bytes], first_offset: int) -> bytes:
    """Check that every fragment is a valid packet, and return the reassembled payload."""
    payload = bytearray()
    for number, fragment in enumerate(fragments):
        header = ip_header_length(fragment)
        assert header is not None and sum_of_words(fragment[14 : 14 + header]) == 0xFFFF
        total, _, position = struct.unpack_from(">HHH", fragment, 16)
        assert len(fragment) == 14 + total
        assert (position & 0x1FFF) * 8 == first_offset * 8 + len(payload)
        if number < len(fragments) - 1:
            assert position & MORE and (total - header) % 8 == 0
        payload += fragment[14 + header :]
    return bytes(payload)


@given(
    st.binary(min_size=1, max_size=3000),
    st.integers(68, 1500),
    st.integers(0, 10).map(lambda words: bytes([1]) * words * 4),
    st.sampled_from([0, MORE]),
    st.integers(0, 5000),
    st.binary(max_size=20),
)
def test_fragments_reassemble_to_the_packet(
    payload: bytes, mtu: int, options: bytes, more: int, offset: int, trailer: bytes
) -> None:
    frame = ip_frame(payload, options=options, flags=more | offset, trailer=trailer)
    header = ip_header_length(frame)
    assert header == 20 + len(options)
    fragments = fragment_frame(frame, header, mtu)
    assert reassemble(fragments, offset) == payload
    assert int.from_bytes(fragments[-1][20:22], "big") & MORE == more
    for fragment in fragments:
        assert len(fragment) <= 14 + mtu
        kept = (slice(0, 16), slice(18, 20), slice(22, 24), slice(26, 14 + header))
        assert [fragment[field] for field in kept] == [frame[field] for field in kept]


@pytest.mark.parametrize(
    ("flags", "expected"), [(DF, True), (DF | MORE, True), (0, False), (MORE, False), (0x1FFF, False)]
)
def test_df_flag_is_detected(flags: int, expected: bool) -> None:
    assert has_df(ip_frame(b"x", flags=flags)) is expected


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        MACS,
        MACS + b"\x08\x06" + bytes(46),
        MACS + b"\x81\x00\x00\x01\x08\x00" + ip_frame(b"x")[14:],
        MACS + b"\x86\xdd" + b"\x60" + bytes(60),
        ip_frame(b"cut")[:-1],
        ip_frame(b"")[:-1],
        MACS + b"\x08\x00\x44" + ip_frame(b"x")[15:],
        MACS + b"\x08\x00\x65" + ip_frame(b"x")[15:],
        MACS + b"\x08\x00\x4f" + ip_frame(b"x")[15:],
    ],
    ids=["none", "macs", "arp", "vlan", "ipv6", "cut", "no header", "short", "version 6", "long header"],
)
def test_frames_without_a_valid_ipv4_packet_are_not_parsed(frame: bytes) -> None:
    assert ip_header_length(frame) is None


@given(
    st.binary(max_size=200), st.integers(68, 65535), st.integers(0, 10).map(lambda words: bytes(words * 4))
)
def test_fragmentation_needed_reply_is_valid_icmp(payload: bytes, mtu: int, options: bytes) -> None:
    frame = ip_frame(payload, flags=DF, options=options, protocol=6)
    header = 20 + len(options)
    reply = fragmentation_needed(frame, header, mtu)
    assert reply is not None
    assert reply[:14] == MACS[6:] + MACS[:6] + b"\x08\x00"
    assert ip_header_length(reply) == 20
    ip, icmp = reply[14:34], reply[34:]
    assert sum_of_words(ip) == sum_of_words(icmp) == 0xFFFF
    assert ip[:2] == b"\x45\xb8" and int.from_bytes(ip[2:4], "big") == len(ip) + len(icmp)
    assert ip[4:10] == bytes((0, 0, 0, 0, 64, 1))
    assert ip[12:20] == bytes((10, 32, 0, 2, 10, 32, 0, 1))
    assert icmp[:2] == b"\3\4" and icmp[4:8] == b"\0\0" + mtu.to_bytes(2, "big")
    assert icmp[8:] == frame[14 : 14 + header + 8]


@pytest.mark.parametrize(
    "frame",
    [
        ip_frame(bytes(20), flags=DF, macs=b"\xff" * 6 + MACS[6:]),
        ip_frame(bytes(20), flags=DF, destination="224.0.0.1"),
        ip_frame(bytes(20), flags=DF, source="0.0.0.0"),
        ip_frame(bytes(20), flags=DF, source="224.0.0.1"),
        ip_frame(bytes(20), flags=DF | 1),
        ip_frame(b"\3" + bytes(19), flags=DF, protocol=1),
        ip_frame(b"", flags=DF, protocol=1),
    ],
    ids=["broadcast", "multicast", "no source", "from a group", "later fragment", "icmp error", "empty icmp"],
)
def test_no_icmp_error_where_rfc_1122_forbids_it(frame: bytes) -> None:
    assert fragmentation_needed(frame, 20, 1400) is None


def test_oversized_ping_gets_an_icmp_error() -> None:
    assert fragmentation_needed(ip_frame(b"\x08" + bytes(19), flags=DF, protocol=1), 20, 1400) is not None
