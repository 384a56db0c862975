"""The TAP device through which frames enter and leave the bridge."""

from __future__ import annotations

import errno
import fcntl
import logging
import os
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import BRIDGE
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.router.datapath.forwarder.checksum_offload import (
    NO_OFFLOAD,
    VIRTIO_HEADER_LEN,
    Captured,
    parse_captured,
)
from weave_cli.router.datapath.forwarder.tcp_segments import SegmentJoiner

log = logging.getLogger(__name__)

#: Frames or packets to read from one source before polling again; exceeded if the kernel joined some.
BATCH: Final = 256
#: The longest IP packet, with its headers.
_MAX_READ: Final = 65536 + 64

# linux/if_tun.h
_TUNGETIFF: Final = 0x800454D2
_TUNSETOFFLOAD: Final = 0x400454D0
_TUN_F_CSUM: Final = 1
_TUN_F_TSO4: Final = 2
_TUNSETVNETHDRSZ: Final = 0x400454D8
_IFF_VNET_HDR: Final = 0x4000
_IFREQ_LEN: Final = 40
_FLAGS_AT: Final = 16


class Tap:
    """A TAP device with virtio headers. Consecutive TCP segments can be joined when they are written."""

    def __init__(self, fd: int) -> None:
        """Wrap the descriptor of a TAP device.

        `fd` must be attached with IFF_VNET_HDR. Raises OSError if it is not such a TAP device.
        """
        self.fd = fd
        os.set_blocking(fd, False)
        ifreq = fcntl.ioctl(fd, _TUNGETIFF, bytes(_IFREQ_LEN))
        (flags,) = struct.unpack_from("=H", ifreq, _FLAGS_AT)
        if not flags & _IFF_VNET_HDR:
            raise OSError(errno.EINVAL, "the TAP device has no virtio header")
        fcntl.ioctl(fd, _TUNSETVNETHDRSZ, struct.pack("=i", VIRTIO_HEADER_LEN))
        self._joiner = SegmentJoiner()

    def set_offload(self, is_on: bool) -> None:
        """Turn checksum offload and TCP segmentation offload on or off."""
        try:
            fcntl.ioctl(self.fd, _TUNSETOFFLOAD, _TUN_F_CSUM | _TUN_F_TSO4 if is_on else 0)
        except OSError as error:
            log.info("cannot set offloads on the TAP device: %s", error.strerror)

    def read_mtu(self) -> int:
        """The network's MTU, which may be below the device's own. Raises OSError if the device is gone."""
        name = fcntl.ioctl(self.fd, _TUNGETIFF, bytes(_IFREQ_LEN))[:_FLAGS_AT].rstrip(b"\0")
        own = read_mtu(name.decode())
        with suppress(OSError):  # the router recreates a missing bridge
            return min(own, read_network_mtu(read_mtu(BRIDGE)))
        return own

    def read(self) -> Captured:
        """The next frames from the bridge. Raises BlockingIOError if there are none."""
        return parse_captured(os.read(self.fd, _MAX_READ))

    def write(self, frame: bytes) -> None:
        """Write a frame to the bridge. Raises OSError if the device refuses it."""
        os.write(self.fd, NO_OFFLOAD + frame)

    def write_joined(self, frame: bytes, *, is_unfinished: bool = False) -> None:
        """Write a verified frame. It may be buffered until `flush`, to be joined with later segments."""
        if joined := self._joiner.add(frame, is_unfinished=is_unfinished):
            self._write_all(joined)

    def extend_latest(self, data: bytes, at: int) -> bool:
        """Join the frame at offset `at` to the previous one. Returns False if it does not continue it."""
        return self._joiner.extend_latest(data, at)

    def close(self) -> None:
        os.close(self.fd)

    def flush(self) -> None:
        """Write all buffered frames. Raises OSError if the device rejects one."""
        self._write_all(self._joiner.flush())

    def _write_all(self, joined: Sequence[list[bytes]]) -> None:
        for parts in joined:
            os.writev(self.fd, parts)
