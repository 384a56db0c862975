"""Finds out whether a VXLAN device sends frames, and to which hosts, without slowing them down.

Both functions look at the device itself, so they also see frames that bypass the bridge.
"""

from __future__ import annotations

import os
import socket
import struct
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.host.devices.fdb import NDA_CACHEINFO, decode_entry, dump_entries, has_destination
from weave_cli.host.netlink.netlink_socket import NEIGHBOUR, read_attributes
from weave_cli.host.netlink.packet_sockets import open_filtered_socket
from weave_cli.net.overlays import FdbEntry

# From linux/filter.h.
_SKF_AD_PKTTYPE: Final = 0xFFFFF004
#: The attribute NDA_CACHEINFO: length, type, and the clock ticks since the entry was used.
_CACHEINFO: Final = struct.Struct("=HH4xi8x")
_TICKS_PER_S: Final = os.sysconf("SC_CLK_TCK")


def open_frame_alert(device: str, *, except_ethertype: int) -> socket.socket:
    """Return a socket that becomes readable when the device sends a frame or goes down. Raises OSError.

    The kernel clones every frame for it, so close it then.
    """
    program = (
        (0x20, 0, 0, _SKF_AD_PKTTYPE),  # load the direction
        (0x15, 0, 3, socket.PACKET_OUTGOING),
        (0x28, 0, 0, 12),  # load the EtherType
        (0x15, 1, 0, except_ethertype),
        (0x06, 0, 0, 1),  # accept
        (0x06, 0, 0, 0),  # drop
    )
    return open_filtered_socket(device, program)


def read_used_entries(device: str, since: float) -> list[FdbEntry]:
    """Return the forwarding entries that were used since this `read_steady()`. Raises OSError."""
    bodies = dump_entries(socket.if_nametoindex(device))
    max_idle = (read_steady() - since) * _TICKS_PER_S + 1
    used = []
    for body in bodies:
        # The times are the last attribute, so thousands of idle entries need not be decoded. If a kernel has
        # another order, all entries count as used.
        length, kind, idle = _CACHEINFO.unpack_from(body, -_CACHEINFO.size)
        if (length, kind) == (_CACHEINFO.size, NDA_CACHEINFO) and idle > max_idle:
            continue
        attributes = read_attributes(body[NEIGHBOUR.size :])
        if has_destination(attributes):
            used.append(decode_entry(attributes))
    return used
