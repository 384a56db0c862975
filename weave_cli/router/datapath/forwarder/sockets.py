"""The sockets of the forwarder: UDP to the neighbours, and the control socket to the router."""

from __future__ import annotations

import errno
import logging
import select
import socket
import struct
from collections import deque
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
from weave_cli.router.datapath.forwarder.local_address import make_source_control, request_local_ips
from weave_cli.router.datapath.forwarder.message_codec import encode_message
from weave_cli.router.datapath.forwarder.messages import MacForgotten, MacLearned, ToRouter

log = logging.getLogger(__name__)

# From linux/udp.h and asm/socket.h; the socket module lacks some of them.
_UDP_SEGMENT: Final = 103
_UDP_GRO: Final = 104
_SO_SNDBUFFORCE: Final = 32
_SO_RCVBUFFORCE: Final = 33

_MAX_ADDRESSES: Final = 1024
_BUFFER_BYTES: Final = 8 << 20
#: UDP GRO joins packets up to the size of one IP packet.
_MAX_GRO_BYTES: Final = 65536
#: Limits of one UDP GSO send: segments, and total bytes.
_MAX_SEGMENTS: Final = 64
_MAX_GSO_BYTES: Final = 65000
#: Errors that mean no UDP GSO: the kernel lacks the option, the device lacks checksum offload, or IPsec.
_NO_GSO_ERRORS: Final = (errno.EINVAL, errno.EIO)
#: Errors for a source address that the host does not have, in IPv4 and IPv6.
_NO_SOURCE_ERRORS: Final = (errno.ENETUNREACH, errno.EINVAL)
#: Holds the GRO size and an IPv6 packet's local address.
_ANCILLARY_BYTES: Final = 128
#: How long to wait for space in the send buffer before a packet is dropped.
_SEND_TIMEOUT_MS: Final = 20

#: Limits queued heartbeats, path MTUs and requests. They are repeated later, so losing some is harmless.
_MAX_QUEUED: Final = 1000


@dataclass(frozen=True, slots=True)
class SendError:
    """The kernel did not send everything.

    `path_mtu` is set if a packet was too big for the path. `number` is the errno.
    """

    reason: str
    path_mtu: int | None = None
    number: int | None = None


@dataclass(slots=True)  # not frozen, which would triple the time to create one
class Received:
    """Packets from one sender, joined by GRO. Each but the last has `size` bytes.

    `is_checked`: they had valid UDP checksums. The kernel joins only such packets; Go routers send their DF
    packets without a checksum.

    `packet_info`: the argument for `read_local_ip`, which few packets need.
    """

    data: bytes
    size: int
    address: tuple[str, int]
    is_checked: bool
    packet_info: bytes = b""


class PacketSocket:
    """The UDP socket for all sleeve packets, using GSO and GRO where available.

    DF is set on the socket, and cleared while sending packets of the other stream. A second socket on the
    same port would receive packets that are meant for the first.
    """

    def __init__(self, udp: socket.socket) -> None:
        self._udp = udp
        udp.setblocking(False)
        is_dual = udp.family == socket.AF_INET6
        self._target = lru_cache(_MAX_ADDRESSES)(partial(_make_target, is_dual=is_dual))
        for family in ("0.0.0.0", "::") if is_dual else ("0.0.0.0",):
            set_fragmentation(udp, family, PMTUDISC_DO)
        _enlarge_buffer(udp, _SO_RCVBUFFORCE, socket.SO_RCVBUF)
        _enlarge_buffer(udp, _SO_SNDBUFFORCE, socket.SO_SNDBUF)
        self._has_gso = _try_udp_option(udp, _UDP_SEGMENT, 0)
        _try_udp_option(udp, _UDP_GRO, 1)
        request_local_ips(udp)
        self._buffer = bytearray(_MAX_GRO_BYTES)
        self._view = memoryview(self._buffer)
        self._writable = select.poll()
        self._writable.register(udp, select.POLLOUT)

    def fileno(self) -> int:
        return self._udp.fileno()

    def receive(self) -> Received:
        """The next packets. Raises BlockingIOError if there are none."""
        count, ancillary, _, address = self._udp.recvmsg_into([self._buffer], _ANCILLARY_BYTES)
        size = count
        is_joined = False
        packet_info = b""
        for _, kind, data in ancillary:
            if kind == _UDP_GRO:
                (size,) = struct.unpack_from("=i", data)
                is_joined = True
            else:
                packet_info = data
        return Received(bytes(self._view[:count]), size, _read_source(address), is_joined, packet_info)

    def send(
        self, packets: Sequence[bytes], address: tuple[str, int], local_ip: str = "", *, dont_fragment: bool
    ) -> SendError | None:
        """Send all packets and return the kernel's last error, if any.

        They leave from `local_ip`. If it is empty, or the host has lost that address, the kernel chooses.
        """
        if dont_fragment:
            send_error = self._send_joined(packets, address, local_ip)
        else:
            set_fragmentation(self._udp, address[0], PMTUDISC_DONT)
            try:
                send_error = self._send_singly(packets, address, local_ip)
            finally:
                set_fragmentation(self._udp, address[0], PMTUDISC_DO)
        if send_error is not None and local_ip and send_error.number in _NO_SOURCE_ERRORS:
            return self.send(packets, address, dont_fragment=dont_fragment)
        return send_error

    def send_from(self, source: str, packets: Sequence[bytes], address: tuple[str, int]) -> None:
        """Send packets without DF from the local address `source`, or not at all. Errors are ignored."""
        control = make_source_control(source)
        set_fragmentation(self._udp, source, PMTUDISC_DONT)
        try:
            for packet in packets:
                with suppress(OSError):
                    self._udp.sendmsg([packet], control, 0, self._target(address))
        finally:
            set_fragmentation(self._udp, source, PMTUDISC_DO)

    def _send_joined(
        self, packets: Sequence[bytes], address: tuple[str, int], local_ip: str
    ) -> SendError | None:
        """Send each run of equally long packets, plus a shorter last one, in one system call."""
        send_error = None
        start = 0
        count = len(packets)
        while start < count:
            size = total = len(packets[start])
            end = start + 1
            limit = min(count, start + _MAX_SEGMENTS) if self._has_gso else end
            while end < limit and len(packets[end]) == size and total + size <= _MAX_GSO_BYTES:
                total += size
                end += 1
            if end < limit and len(packets[end]) < size and total + len(packets[end]) <= _MAX_GSO_BYTES:
                end += 1
            if end - start == 1:
                send_error = self._send_one(packets[start], address, local_ip) or send_error
            else:
                send_error = self._send_run(packets[start:end], size, address, local_ip) or send_error
            start = end
        return send_error

    def _send_run(
        self, run: Sequence[bytes], size: int, address: tuple[str, int], local_ip: str
    ) -> SendError | None:
        control = [
            (socket.IPPROTO_UDP, _UDP_SEGMENT, struct.pack("=H", size)),
            *make_source_control(local_ip),
        ]
        try:
            self._udp.sendmsg(run, control, 0, self._target(address))
        except BlockingIOError:
            self._writable.poll(_SEND_TIMEOUT_MS)
            return self._send_singly(run, address, local_ip)
        except OSError as error:
            if error.errno == errno.EMSGSIZE:
                return _describe_error(error, address, local_ip)
            send_error = self._send_singly(run, address, local_ip)
            if send_error is None and error.errno in _NO_GSO_ERRORS:
                # Sending them separately worked, so this kernel or device does not support GSO.
                log.info("UDP segmentation offload failed, sending packets separately: %s", error.strerror)
                self._has_gso = False
            return send_error
        return None

    def _send_singly(
        self, packets: Sequence[bytes], address: tuple[str, int], local_ip: str
    ) -> SendError | None:
        send_error = None
        for packet in packets:
            send_error = self._send_one(packet, address, local_ip) or send_error
        return send_error

    def _send_one(
        self, packet: bytes, address: tuple[str, int], local_ip: str, *, may_wait: bool = True
    ) -> SendError | None:
        try:
            if local_ip:
                self._udp.sendmsg((packet,), make_source_control(local_ip), 0, self._target(address))
            else:
                self._udp.sendto(packet, self._target(address))
        except OSError as error:
            if may_wait and isinstance(error, BlockingIOError):
                self._writable.poll(_SEND_TIMEOUT_MS)
                return self._send_one(packet, address, local_ip, may_wait=False)
            return _describe_error(error, address, local_ip)
        return None


class Outbox:
    """A bounded, ordered queue of messages to the router, which may be busy.

    Only the latest message about each MAC address in each network is kept, so those are bounded too.
    """

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._queue: deque[bytes] = deque(maxlen=_MAX_QUEUED)
        self._macs: dict[tuple[int, bytes], bytes] = {}

    def put(self, message: ToRouter) -> None:
        packet = encode_message(message)
        if isinstance(message, MacLearned | MacForgotten):
            self._macs[message.vni, message.mac] = packet
        else:
            self._queue.append(packet)

    def flush(self) -> bool:
        """Send until the socket is full; True if the queue is empty. Raises OSError if the router is gone."""
        try:
            while self._queue:
                self._control.send(self._queue[0])
                self._queue.popleft()
            while self._macs:
                key = next(iter(self._macs))
                self._control.send(self._macs[key])
                del self._macs[key]
        except BlockingIOError:
            return False
        return True


def _describe_error(error: OSError, address: tuple[str, int], local_ip: str) -> SendError:
    path_mtu = _path_mtu(address, local_ip) if error.errno == errno.EMSGSIZE else None
    return SendError(error.strerror or str(error), path_mtu, error.errno)


def _path_mtu(address: tuple[str, int], local_ip: str) -> int | None:
    """The kernel's path MTU, which only a connected socket can query."""
    try:
        with socket.socket(family_of(address[0]), socket.SOCK_DGRAM) as probe:
            set_fragmentation(probe, address[0], PMTUDISC_DO)
            if local_ip:  # it may have routes of its own
                with suppress(OSError):  # a link-local address, which has none
                    probe.bind((local_ip, 0))
            probe.connect(make_socket_address(*address))
            return read_path_mtu(probe)
    except OSError as error:
        log.debug("no path MTU to %s: %s", address[0], error)
        return None


def _make_target(address: tuple[str, int], *, is_dual: bool) -> tuple[Any, ...]:
    """The socket address to send to. `is_dual`: the socket is dual-stack. Raises OSError."""
    ip, port = address
    return make_socket_address(MAPPED_PREFIX + ip if is_dual and not is_ipv6(ip) else ip, port)


@lru_cache(_MAX_ADDRESSES)
def _read_source(socket_address: tuple[Any, ...]) -> tuple[str, int]:
    return read_ip(socket_address), socket_address[1]


def _enlarge_buffer(udp: socket.socket, forced_option: int, option: int) -> None:
    """Enlarge a socket buffer for a batch of frames. Without CAP_NET_ADMIN, the system limit applies."""
    try:
        udp.setsockopt(socket.SOL_SOCKET, forced_option, _BUFFER_BYTES)
    except PermissionError:
        udp.setsockopt(socket.SOL_SOCKET, option, _BUFFER_BYTES)


def _try_udp_option(udp: socket.socket, option: int, value: int) -> bool:
    try:
        udp.setsockopt(socket.IPPROTO_UDP, option, value)
    except OSError:
        return False
    return True
