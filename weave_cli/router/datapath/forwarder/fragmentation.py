"""Makes frames fit the path: fragments IPv4 packets, or answers with ICMP "fragmentation needed".

IPv6 is answered with "packet too big". Frames with VLAN tags are not looked into. Offsets with IPv4:

    12-13 ethertype | 14 version, header length in words | 16-17 total length | 18-19 identification
    20-21 flags (0x4000 don't fragment, 0x2000 more fragments), offset in units of 8 bytes | 24-25 checksum
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.net.checksum import internet_checksum
from weave_cli.net.icmpv6 import ETHERTYPE_IPV6, ICMPV6, wrap_icmpv6
from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN

IPV4_ETHERTYPE: Final = b"\x08\x00"
LEAST_IP_HEADER_LEN: Final = 20

_DF_BYTE: Final = 0x40
_MORE_FRAGMENTS: Final = 0x2000
_OFFSET_MASK: Final = 0x1FFF
_UNIT: Final = 8


def ip_header_length(frame: bytes) -> int | None:
    """Length of the IPv4 header in bytes; None if the frame has no complete IPv4 packet."""
    if len(frame) < ETHERNET_HEADER_LEN + LEAST_IP_HEADER_LEN or frame[12:14] != IPV4_ETHERTYPE:
        return None
    header = (frame[14] & 0x0F) * 4
    total = int.from_bytes(frame[16:18], "big")
    if frame[14] >> 4 != 4 or not LEAST_IP_HEADER_LEN <= header <= total <= len(frame) - ETHERNET_HEADER_LEN:
        return None
    return header


def has_df(frame: bytes) -> bool:
    return bool(frame[20] & _DF_BYTE)


def fragment_frame(frame: bytes, header: int, mtu: int) -> list[bytes]:
    """Split the IPv4 packet of a frame into packets of at most `mtu` bytes.

    `header` is what ip_header_length returned; `mtu` has to hold it and 8 bytes. Options are copied into each
    fragment, as Go routers do.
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
#: Echo, timestamp and similar requests. Other ICMP messages are errors, which are never answered with errors.
_QUESTIONS: Final = frozenset({0, 8, 13, 14, 15, 16})


def fragmentation_needed(frame: bytes, header: int, mtu: int) -> bytes | None:
    """The frame that tells the sender of this one to send at most `mtu` bytes of IP.

    `header` is the length of its IPv4 header. None where RFC 1122 (3.2.2) forbids a reply: to a multicast or
    broadcast, to a later fragment, to an ICMP error, to a source that is not a single host.
    """
    ip = frame[ETHERNET_HEADER_LEN:]
    if not _may_be_answered(frame, ip, header):
        return None
    quoted = ip[: header + 8]
    message = bytes((_UNREACHABLE, _FRAGMENTATION_NEEDED, 0, 0, 0, 0)) + mtu.to_bytes(2, "big") + quoted
    message = message[:2] + internet_checksum(message).to_bytes(2, "big") + message[4:]
    answer = (
        bytes((0x45, ip[1]))
        + (20 + len(message)).to_bytes(2, "big")
        + bytes((0, 0, 0, 0, _TTL, _PROTOCOL_ICMP, 0, 0))
        + ip[16:20]
        + ip[12:16]
    )
    answer = answer[:10] + internet_checksum(answer).to_bytes(2, "big") + answer[12:]
    return frame[6:12] + frame[0:6] + frame[12:14] + answer + message


def _may_be_answered(frame: bytes, ip: bytes, header: int) -> bool:
    if frame[0] & 1 or ip[16] >= 224:
        return False
    if ip[12] in (0, 127) or ip[12] >= 224:
        return False
    if int.from_bytes(ip[6:8], "big") & 0x1FFF:
        return False
    return ip[9] != _PROTOCOL_ICMP or (len(ip) > header and ip[header] in _QUESTIONS)


_IPV6_HEADER_LEN: Final = 40
_LEAST_IPV6_MTU: Final = 1280
_PACKET_TOO_BIG: Final = 2
_FIRST_INFORMATIONAL: Final = 128


def packet_too_big(frame: bytes, mtu: int) -> bytes | None:
    """The same for a frame with IPv6 (RFC 4443, 3.2); None where no reply can be given, or would help."""
    ip = frame[ETHERNET_HEADER_LEN:]
    if frame[0] & 1 or mtu < _LEAST_IPV6_MTU or len(ip) <= _IPV6_HEADER_LEN:
        return None
    source, target = int.from_bytes(ip[8:24], "big"), int.from_bytes(ip[24:40], "big")
    if not source or 0xFF in (ip[8], ip[24]) or (ip[6] == ICMPV6 and ip[40] < _FIRST_INFORMATIONAL):
        return None
    body = mtu.to_bytes(4, "big") + ip[: _LEAST_IPV6_MTU - _IPV6_HEADER_LEN - 8]
    return frame[6:12] + frame[0:6] + ETHERTYPE_IPV6 + wrap_icmpv6(target, source, _PACKET_TOO_BIG, body)


@dataclass(frozen=True, slots=True, kw_only=True)
class FittedFrame:
    """The frames to send, and in which stream; or none with the reason, and possibly a reply to the
    sender.
    """

    frames: tuple[bytes, ...] = ()
    dont_fragment: bool = True
    answer: bytes | None = None
    why_dropped: str = ""


def fit_frame(frame: bytes, *, mtu: int, fragments_pass: bool, is_flooded: bool) -> FittedFrame:
    """What to send for a frame on a path that carries IP packets of `mtu` bytes unfragmented."""
    header = ip_header_length(frame)
    fits = len(frame) <= mtu + ETHERNET_HEADER_LEN
    if header is not None and has_df(frame):
        if fits:
            return FittedFrame(frames=(frame,))
        answer = None if is_flooded else fragmentation_needed(frame, header, mtu)
        return FittedFrame(answer=answer, why_dropped="too big for the path, and must not be fragmented")
    if frame[12:14] == ETHERTYPE_IPV6:
        if fits:
            return FittedFrame(frames=(frame,))
        if not is_flooded and (answer := packet_too_big(frame, mtu)):
            return FittedFrame(answer=answer, why_dropped="too big for the path, and must not be fragmented")
    if fragments_pass or header is None:
        return FittedFrame(frames=(frame,), dont_fragment=False)
    if fits:
        return FittedFrame(frames=(frame,))
    return FittedFrame(frames=tuple(fragment_frame(frame, header, mtu)))
