"""The layout of sleeve packets, without encryption (docs/protocol/overlay.md#packets).

plain       6 sender | list
encrypted   6 sender | 8 sequence number | 16 tag | encrypted list
list        any number of: 6 source peer | 6 destination peer | 2 length L | L bytes of Ethernet frame
"""

from __future__ import annotations

from typing import Final

NAME_LEN: Final = 6
#: Source peer, destination peer, length.
FRAME_HEADER_LEN: Final = 14
ETHERNET_HEADER_LEN: Final = 14
#: IPv4 header without options, and UDP header.
UDP_OVERHEAD: Final = 28
MAX_IP_PACKET: Final = 65535
MAX_PAYLOAD: Final = MAX_IP_PACKET - UDP_OVERHEAD
#: Every path is assumed to carry containers' packets of this size.
SAFE_MTU: Final = 552

PLAIN_PACKET_OVERHEAD: Final = NAME_LEN
#: Name, sequence number, tag of the secretbox.
SEALED_PACKET_OVERHEAD: Final = NAME_LEN + 8 + 16

#: In place of the source peer: the frame is from the sender to the neighbour itself, and lacks its checksum
#: (checksum_offload.py). Sent only to routers that announce support for it.
UNFINISHED: Final = bytes(NAME_LEN)

HEARTBEAT_LEN: Final = ETHERNET_HEADER_LEN + 8
FRAGMENTATION_TEST_LEN: Final = 60001
#: A frame of this size is sent only to make the kernel report the path MTU.
PATH_PROBE_LEN: Final = 60000

_SPECIAL_HEADER: Final = bytes(ETHERNET_HEADER_LEN)


def path_overhead(is_sealed: bool) -> int:
    """Difference between the path's MTU and that of containers: 62 bytes, 86 if encrypted."""
    packet = SEALED_PACKET_OVERHEAD if is_sealed else PLAIN_PACKET_OVERHEAD
    return UDP_OVERHEAD + packet + FRAME_HEADER_LEN + ETHERNET_HEADER_LEN


def is_special(frame: bytes) -> bool:
    """Whether the frame is a message between routers: its MAC addresses and type are all zero."""
    return frame[:ETHERNET_HEADER_LEN] == _SPECIAL_HEADER


def encode_heartbeat(connection_uid: int) -> bytes:
    """The special frame that proves that the sender is the other end of this connection."""
    return _SPECIAL_HEADER + connection_uid.to_bytes(8, "big")


def zero_frame(length: int) -> bytes:
    """A special frame of zeros; the receiver looks only at its length."""
    return bytes(length)
