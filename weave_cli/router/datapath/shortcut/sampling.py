"""Finds the flows that are active on a device.

The socket's filter rejects the flows that are already known, so the busiest ones cannot hide the others, and
the work depends on the number of new flows rather than of frames.

The socket adds 5 % to the cost of every frame, so it is open only briefly. A flow can therefore be missed for
several samples if it sends in bursts, or if more than 900 flows are active.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.host.netlink.packet_sockets import attach_filter, open_filtered_socket

#: A packet socket slows down every frame. A sample ends after this long without a new flow, or at the limit.
_QUIET_S: Final = 0.05
_LIMIT_S: Final = 0.2
#: Frames are read in batches, because the kernel compiles each new filter.
_BATCH_S: Final = 0.005
_BATCH_FRAMES: Final = 4096
#: Two filters for this many flows fit into `net.core.optmem_max`, which is 20 kB on older kernels.
_MAX_KNOWN: Final = 600
_MAX_NEW: Final = 300
_SO_RCVBUFFORCE: Final = 33
#: A frame can count as 64 kB.
_BUFFER_BYTES: Final = 1 << 21
_MACS_SIZE: Final = 12
#: The filter compares a hash of the last four bytes of both addresses. A collision only delays a shortcut.
_HASH_FACTOR: Final = 0x61C88647
_HASH_MASK: Final = 0x7FFFFFFF
_MAX_JUMP: Final = 255
_ACCEPT = (0x06, 0, 0, _MACS_SIZE)
_REJECT = (0x06, 0, 0, 0)
_HASH_UNICAST_IP: Final = (
    (0x30, 0, 0, 0),  # load the first byte
    (0x45, 3, 0, 1),  # reject a group address
    (0x28, 0, 0, 12),  # load the EtherType
    (0x15, 2, 0, 0x0800),
    (0x15, 1, 0, 0x86DD),
    _REJECT,
    (0x20, 0, 0, 8),  # load the source
    (0x07, 0, 0, 0),  # copy it to X
    (0x20, 0, 0, 2),  # load the destination
    (0x24, 0, 0, _HASH_FACTOR),  # multiply
    (0x0C, 0, 0, 0),  # add X
    (0x54, 0, 0, _HASH_MASK),  # and
)


async def find_new_flows(device: str, known: Sequence[bytes], timeout_s: float | None) -> set[bytes]:
    """Wait for unicast IP traffic on the device, and return its flows that are not known. Raises OSError.

    A flow is given as the start of its frames: destination and source address.
    """
    seen = set(known[-_MAX_KNOWN:])
    limit = len(seen) + _MAX_NEW
    frames = open_filtered_socket(device, _build_filter(()))
    try:
        try:
            frames.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        except PermissionError:  # in a user namespace, net.core.rmem_max applies
            frames.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        with suppress(TimeoutError):
            seen.add(await _receive(frames, timeout_s))
            async with asyncio.timeout(_LIMIT_S):
                while len(seen) < limit:
                    try:
                        attach_filter(frames, _build_filter(seen))
                    except OSError:  # no memory for it, so take the next frames of any flow
                        await asyncio.sleep(_QUIET_S)
                        break
                    _read_queued(frames, seen, limit)
                    seen.add(await _receive(frames, _QUIET_S))
                    await asyncio.sleep(_BATCH_S)
                    _read_queued(frames, seen, limit)
        _read_queued(frames, seen, limit)
    finally:
        await asyncio.to_thread(frames.close)  # the kernel takes milliseconds
    return seen.difference(known)


async def _receive(frames: socket.socket, timeout_s: float | None) -> bytes:
    async with asyncio.timeout(timeout_s):
        return await asyncio.get_running_loop().sock_recv(frames, _MACS_SIZE)


def _read_queued(frames: socket.socket, seen: set[bytes], limit: int) -> None:
    with suppress(BlockingIOError):
        for _ in range(_BATCH_FRAMES):
            if len(seen) >= limit:
                return
            seen.add(frames.recv(_MACS_SIZE))


def _build_filter(excluded: Iterable[bytes]) -> list[tuple[int, int, int, int]]:
    """Return classic BPF that accepts the MAC addresses of unicast IP packets, except for these flows."""
    addresses = (struct.unpack("!2xI2xI", macs) for macs in excluded)
    hashes = [(destination * _HASH_FACTOR + source) & _HASH_MASK for destination, source in addresses]
    program = list(_HASH_UNICAST_IP)
    for start in range(0, len(hashes), _MAX_JUMP):
        group = hashes[start : start + _MAX_JUMP]
        program += ((0x15, len(group) - index, 0, value) for index, value in enumerate(group))
        program += ((0x05, 0, 0, 1), _REJECT)  # without a match, jump over the rejection
    return [*program, _ACCEPT]
