"""How a frame's network is identified: by the VXLAN header, or in sleeve by a mark of 6 bytes.

    bytes 0-11    destination and source MAC address, as in the frame itself
          12-13   88 b6, the second ethertype for local experiments
          14      version, 01
          15-17   VNI of the network
          18-     the frame from its ethertype on

A marked frame is always addressed to one peer that announced the isolated network. Other routers, including
Go routers, relay it but never deliver it.
"""

from __future__ import annotations

import struct
from typing import Final

from weave_cli.net.networks import SHARED_VNI

#: The header for the automatic network: the "VNI is valid" flag, then the VNI (RFC 7348, section 5).
VXLAN_HEADER: Final = struct.pack(">II", 0x08 << 24, SHARED_VNI << 8)

ETHERTYPE: Final = b"\x88\xb6"
MARK_LEN: Final = 6
_MACS_LEN: Final = 12
_VERSION: Final = 1


def mark_of(vni: int) -> bytes:
    """The mark to insert between the MAC addresses and the ethertype; empty for the automatic network."""
    return b"" if vni == SHARED_VNI else ETHERTYPE + bytes((_VERSION,)) + vni.to_bytes(3, "big")


def mark_frame(frame: bytes, mark: bytes) -> bytes:
    return frame[:_MACS_LEN] + mark + frame[_MACS_LEN:]


def unmark_frame(marked: bytes) -> tuple[bytes, bytes] | None:
    """Split a marked frame into mark and frame; None if it is truncated or has an unknown version."""
    if len(marked) < _MACS_LEN + MARK_LEN + 2 or marked[14] != _VERSION:
        return None
    return marked[_MACS_LEN : _MACS_LEN + MARK_LEN], marked[:_MACS_LEN] + marked[_MACS_LEN + MARK_LEN :]
