"""The UDP socket for all sleeve packets, with and without DF; sends and receives many at once where possible.

DF is set on the socket, and cleared for the moment of sending packets of the other stream. A second socket on
the same port would receive packets that are meant for the first.
"""

from __future__ import annotations

import errno
import logging
import select
import socket
import struct
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, Final

from weave_cli.host.netlink.ip_sockets import (
    MAPPED_PREFIX,
    PMTUDISC_DO,
    PMTUDISC_DONT,
    family_of,
    make_socket_address,
    read_ip,
    read_path_mtu,
    set_fragmentation,
)
from weave_cli.net.addresses import is_ipv6

log = logging.getLogger(__name__)

# linux/in.h, linux/udp.h, asm/socket.h; the socket module does not name them all
_IP_PKTINFO: Final = 8
_UDP_SEGMENT: Final = 103
_UDP_GRO: Final = 104
_SO_SNDBUFFORCE: Final = 32
_SO_RCVBUFFORCE: Final = 33

_MAX_ADDRESSES: Final = 1024
_BUFFER_BYTES: Final = 8 << 20
#: The kernel joins at most this much on receiving: an IP packet.
_LARGEST_RECEIVED: Final = 65536
#: Limits of one call that the kernel splits into packets: their number, and bytes in all.
_MAX_SEGMENTS: Final = 64
_LARGEST_RUN: Final = 65000
#: Errors of kernels that cannot split: no such option; no checksum offload, or IPsec on the path.
_CANNOT_JOIN: Final = (errno.EINVAL, errno.EIO)
#: How long to wait for space in the send buffer before a packet is dropped.
_FULL_PATIENCE_MS: Final = 20


@dataclass(frozen=True, slots=True)
class Refusal:
    """The kernel did not send everything; `path_mtu` is set if a packet was too big for the path."""

    reason: str
    path_mtu: int | None = None


@dataclass(frozen=True, slots=True)
class Received:
    """Packets of one sender, joined; each but the last has `size` bytes.

    `is_checked`: they had valid UDP checksums. The kernel joins no others; Go routers send packets with DF
    without one.
    """

    data: bytes
    size: int
    address: tuple[str, int]
    is_checked: bool


class PacketSocket:
    """Sends and receives UDP payloads."""

    def __init__(self, udp: socket.socket) -> None:
        self._udp = udp
        udp.setblocking(False)
        is_dual = udp.family == socket.AF_INET6
        self._target = lru_cache(_MAX_ADDRESSES)(partial(_make_target, is_dual=is_dual))
        for family in ("0.0.0.0", "::") if is_dual else ("0.0.0.0",):
            set_fragmentation(udp, family, PMTUDISC_DO)
        _enlarge(udp, _SO_RCVBUFFORCE, socket.SO_RCVBUF)
        _enlarge(udp, _SO_SNDBUFFORCE, socket.SO_SNDBUF)
        self._joins = _allows(udp, _UDP_SEGMENT, 0)
        _allows(udp, _UDP_GRO, 1)
        self._buffer = bytearray(_LARGEST_RECEIVED)
        self._view = memoryview(self._buffer)
        self._writable = select.poll()
        self._writable.register(udp, select.POLLOUT)

    def fileno(self) -> int:
        return self._udp.fileno()

    def receive(self) -> Received:
        """The next packets. Raises BlockingIOError if there are none."""
        count, ancillary, _, address = self._udp.recvmsg_into([self._buffer], 64)
        size, is_joined = count, False
        for level, kind, data in ancillary:
            if level == socket.IPPROTO_UDP and kind == _UDP_GRO:
                (size,) = struct.unpack_from("=i", data)
                is_joined = True
        return Received(bytes(self._view[:count]), size, _read_source(address), is_joined)

    def send(
        self, packets: Sequence[bytes], address: tuple[str, int], *, dont_fragment: bool
    ) -> Refusal | None:
        """Send all packets; returns the last refusal of the kernel, if any."""
        if dont_fragment:
            return self._send_joined(packets, address)
        set_fragmentation(self._udp, address[0], PMTUDISC_DONT)
        try:
            return self._send_singly(packets, address)
        finally:
            set_fragmentation(self._udp, address[0], PMTUDISC_DO)

    def send_from(self, source: str, packets: Sequence[bytes], address: tuple[str, int]) -> None:
        """Send packets, which may be fragmented, from this IPv4 address of ours; refusals are ignored."""
        # struct in_pktinfo: the source is in its second field. The kernel refuses an address that is gone.
        control = [(socket.IPPROTO_IP, _IP_PKTINFO, struct.pack("=i4s4x", 0, socket.inet_aton(source)))]
        set_fragmentation(self._udp, source, PMTUDISC_DONT)
        try:
            for packet in packets:
                with suppress(OSError):
                    self._udp.sendmsg([packet], control, 0, self._target(address))
        finally:
            set_fragmentation(self._udp, source, PMTUDISC_DO)

    def _send_joined(self, packets: Sequence[bytes], address: tuple[str, int]) -> Refusal | None:
        """Packets of the same length, and a shorter last one, are sent by one call."""
        refusal, start, count = None, 0, len(packets)
        while start < count:
            size = total = len(packets[start])
            end = start + 1
            limit = min(count, start + _MAX_SEGMENTS) if self._joins else end
            while end < limit and len(packets[end]) == size and total + size <= _LARGEST_RUN:
                total += size
                end += 1
            if end < limit and len(packets[end]) < size and total + len(packets[end]) <= _LARGEST_RUN:
                end += 1
            if end - start == 1:
                refusal = self._send_one(packets[start], address) or refusal
            else:
                refusal = self._send_run(packets[start:end], size, address) or refusal
            start = end
        return refusal

    def _send_run(self, run: Sequence[bytes], size: int, address: tuple[str, int]) -> Refusal | None:
        control = [(socket.IPPROTO_UDP, _UDP_SEGMENT, struct.pack("=H", size))]
        try:
            self._udp.sendmsg(run, control, 0, self._target(address))
        except BlockingIOError:
            self._writable.poll(_FULL_PATIENCE_MS)
            return self._send_singly(run, address)
        except OSError as error:
            if error.errno == errno.EMSGSIZE:
                return self._explain(error, address)
            refusal = self._send_singly(run, address)
            if refusal is None and error.errno in _CANNOT_JOIN:
                # each went out by itself, so it is the joining that this kernel or device cannot do
                log.info("packets are sent one by one from now on: %s", error.strerror)
                self._joins = False
            return refusal
        return None

    def _send_singly(self, packets: Sequence[bytes], address: tuple[str, int]) -> Refusal | None:
        refusal = None
        for packet in packets:
            refusal = self._send_one(packet, address) or refusal
        return refusal

    def _send_one(self, packet: bytes, address: tuple[str, int]) -> Refusal | None:
        try:
            self._udp.sendto(packet, self._target(address))
        except BlockingIOError:
            self._writable.poll(_FULL_PATIENCE_MS)
            try:
                self._udp.sendto(packet, self._target(address))
            except OSError as error:
                return self._explain(error, address)
        except OSError as error:
            return self._explain(error, address)
        return None

    def _explain(self, problem: OSError, address: tuple[str, int]) -> Refusal:
        path_mtu = _path_mtu(address) if problem.errno == errno.EMSGSIZE else None
        return Refusal(problem.strerror or str(problem), path_mtu)


def _path_mtu(address: tuple[str, int]) -> int | None:
    """The path MTU that the kernel knows; only connected sockets can ask for it."""
    try:
        with socket.socket(family_of(address[0]), socket.SOCK_DGRAM) as probe:
            set_fragmentation(probe, address[0], PMTUDISC_DO)
            probe.connect(make_socket_address(*address))
            return read_path_mtu(probe)
    except OSError as error:
        log.debug("no path MTU to %s: %s", address[0], error)
        return None


def _make_target(address: tuple[str, int], *, is_dual: bool) -> tuple[Any, ...]:
    """is_dual: for a socket of IPv6. Raises OSError."""
    ip, port = address
    return make_socket_address(MAPPED_PREFIX + ip if is_dual and not is_ipv6(ip) else ip, port)


@lru_cache(_MAX_ADDRESSES)
def _read_source(socket_address: tuple[Any, ...]) -> tuple[str, int]:
    return read_ip(socket_address), socket_address[1]


def _enlarge(udp: socket.socket, forced: int, asked: int) -> None:
    """Make room for a batch of frames. Without CAP_NET_ADMIN the system's limit applies."""
    try:
        udp.setsockopt(socket.SOL_SOCKET, forced, _BUFFER_BYTES)
    except PermissionError:
        udp.setsockopt(socket.SOL_SOCKET, asked, _BUFFER_BYTES)


def _allows(udp: socket.socket, option: int, value: int) -> bool:
    try:
        udp.setsockopt(socket.IPPROTO_UDP, option, value)
    except OSError:
        return False
    return True
