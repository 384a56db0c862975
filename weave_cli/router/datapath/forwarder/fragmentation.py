"""Fits frames to the path MTU: fragments IPv4 packets, or replies with ICMP "fragmentation needed".

IPv6 gets "packet too big". Frames with VLAN tags are not inspected. Offsets in a frame with IPv4:

    12-13 ethertype | 14 version, header length in words | 16-17 total length | 18-19 identification
    20-21 flags (0x4000 don't fragment, 0x2000 more fragments), offset in units of 8 bytes | 24-25 checksum
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.net.packets import ETHERTYPE_IPV6, ICMPV6, internet_checksum, wrap_icmpv6
from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN

IPV4_ETHERTYPE: Final = b"\x08\x00"
MIN_IP_HEADER_LEN: Final = 20

_DF_BYTE: Final = 0x40
_MORE_FRAGMENTS: Final = 0x2000
_OFFSET_MASK: Final = 0x1FFF
_UNIT: Final = 8


def ip_header_length(frame: bytes) -> int | None:
    """Length of the IPv4 header in bytes; None if the frame has no complete IPv4 packet."""
    if len(frame) < ETHERNET_HEADER_LEN + MIN_IP_HEADER_LEN or frame[12:14] != IPV4_ETHERTYPE:
        return None
    header = (frame[14] & 0x0F) * 4
    total = int.from_bytes(frame[16:18], "big")
    if frame[14] >> 4 != 4 or not MIN_IP_HEADER_LEN <= header <= total <= len(frame) - ETHERNET_HEADER_LEN:
        return None
    return header


def has_df(frame: bytes) -> bool:
    return bool(frame[20] & _DF_BYTE)


def fragment_frame(frame: bytes, header: int, mtu: int) -> list[bytes]:
    """Split the IPv4 packet of a frame into packets of at most `mtu` bytes.

    `header` is the result of ip_header_length; `mtu` must be at least that plus 8. Options are copied into
    each fragment, as Go routers do.
    """
    start = ETHERNET_HEADER_LEN + header
    end = ETHERNET_HEADER_LEN + int.from_bytes(frame[16:18], "big")
    position = int.from_bytes(frame[20:22], "big")
    more_follow = position & _MORE_FRAGMENTS
    step = (mtu - header) // _UNIT * _UNIT
    fragments = []
    for at in range(start, end, step):
        piece = frame[at : min(at + step, end)]
        is_last = at + step >= end
        offset = (position & _OFFSET_MASK) + (at - start) // _UNIT
        fragments.append(
            _with_header(frame, header, more_follow if is_last else _MORE_FRAGMENTS, offset, piece)
        )
    return fragments


def _with_header(frame: bytes, header: int, flags: int, offset: int, piece: bytes) -> bytes:
    ip = bytearray(frame[ETHERNET_HEADER_LEN : ETHERNET_HEADER_LEN + header])
    ip[2:4] = (header + len(piece)).to_bytes(2, "big")
    ip[6:8] = (flags | offset).to_bytes(2, "big")
    ip[10:12] = b"\0\0"
    ip[10:12] = internet_checksum(bytes(ip)).to_bytes(2, "big")
    return frame[:ETHERNET_HEADER_LEN] + bytes(ip) + piece


_PROTOCOL_ICMP: Final = 1
_TTL: Final = 64
_UNREACHABLE: Final = 3
_FRAGMENTATION_NEEDED: Final = 4
#: Echo, timestamp and similar queries. Other ICMP messages are errors, which never get an error in reply.
_ICMP_QUERIES: Final = frozenset({0, 8, 13, 14, 15, 16})


def fragmentation_needed(frame: bytes, header: int, mtu: int) -> bytes | None:
    """Build the ICMP reply that asks the frame's sender for IP packets of at most `mtu` bytes.

    `header` is the length of its IPv4 header. None where RFC 1122 (3.2.2) forbids a reply: to a multicast or
    broadcast, to a later fragment, to an ICMP error, to a source that is not a single host.
    """
    ip = frame[ETHERNET_HEADER_LEN:]
    if not _allows_icmp_error(frame, ip, header):
        return None
    quoted = ip[: header + 8]
    message = bytes((_UNREACHABLE, _FRAGMENTATION_NEEDED, 0, 0, 0, 0)) + mtu.to_bytes(2, "big") + quoted
    message = message[:2] + internet_checksum(message).to_bytes(2, "big") + message[4:]
    ip_header = (
        bytes((0x45, ip[1]))
        + (20 + len(message)).to_bytes(2, "big")
        + bytes((0, 0, 0, 0, _TTL, _PROTOCOL_ICMP, 0, 0))
        + ip[16:20]
        + ip[12:16]
    )
    ip_header = ip_header[:10] + internet_checksum(ip_header).to_bytes(2, "big") + ip_header[12:]
    return frame[6:12] + frame[0:6] + frame[12:14] + ip_header + message


def _allows_icmp_error(frame: bytes, ip: bytes, header: int) -> bool:
    if frame[0] & 1 or ip[16] >= 224:
        return False
    if ip[12] in (0, 127) or ip[12] >= 224:
        return False
    if int.from_bytes(ip[6:8], "big") & 0x1FFF:
        return False
    return ip[9] != _PROTOCOL_ICMP or (len(ip) > header and ip[header] in _ICMP_QUERIES)


_IPV6_HEADER_LEN: Final = 40
_MIN_IPV6_MTU: Final = 1280
_PACKET_TOO_BIG: Final = 2
_FIRST_INFORMATIONAL: Final = 128

_TOO_BIG: Final = "that exceeds the path MTU and must not be fragmented"


def packet_too_big(frame: bytes, mtu: int) -> bytes | None:
    """Build the ICMPv6 "packet too big" reply (RFC 4443, 3.2); None if it is forbidden or would not help."""
    ip = frame[ETHERNET_HEADER_LEN:]
    if frame[0] & 1 or mtu < _MIN_IPV6_MTU or len(ip) <= _IPV6_HEADER_LEN:
        return None
    source = int.from_bytes(ip[8:24], "big")
    target = int.from_bytes(ip[24:40], "big")
    if not source or 0xFF in (ip[8], ip[24]) or (ip[6] == ICMPV6 and ip[40] < _FIRST_INFORMATIONAL):
        return None
    body = mtu.to_bytes(4, "big") + ip[: _MIN_IPV6_MTU - _IPV6_HEADER_LEN - 8]
    return frame[6:12] + frame[0:6] + ETHERTYPE_IPV6 + wrap_icmpv6(target, source, _PACKET_TOO_BIG, body)


@dataclass(frozen=True, slots=True, kw_only=True)
class FittedFrame:
    """The frames to send and their stream, or the reason for a drop with an optional ICMP reply."""

    frames: tuple[bytes, ...] = ()
    dont_fragment: bool = True
    icmp_reply: bytes | None = None
    drop_reason: str = ""


def fit_frame(frame: bytes, *, mtu: int, fragments_pass: bool, is_flooded: bool) -> FittedFrame:
    """Fit a frame to a path that carries unfragmented IP packets of up to `mtu` bytes."""
    header = ip_header_length(frame)
    fits = len(frame) <= mtu + ETHERNET_HEADER_LEN
    if header is not None and has_df(frame):
        if fits:
            return FittedFrame(frames=(frame,))
        reply = None if is_flooded else fragmentation_needed(frame, header, mtu)
        return FittedFrame(icmp_reply=reply, drop_reason=_TOO_BIG)
    if frame[12:14] == ETHERTYPE_IPV6:
        if fits:
            return FittedFrame(frames=(frame,))
        if not is_flooded and (reply := packet_too_big(frame, mtu)):
            return FittedFrame(icmp_reply=reply, drop_reason=_TOO_BIG)
    if fragments_pass or header is None:
        return FittedFrame(frames=(frame,), dont_fragment=False)
    if fits:
        return FittedFrame(frames=(frame,))
    return FittedFrame(frames=tuple(fragment_frame(frame, header, mtu)))
