"""Runs overlays `vxlan` and `wireguard` for all connections: sends and receives their heartbeats."""

from __future__ import annotations

import asyncio
import errno
import os
import random
import socket
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.netlink.ip_sockets import (
    PMTUDISC_PROBE,
    family_of,
    make_socket_address,
    read_path_mtu,
    set_fragmentation,
)
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.networks import AUTOMATIC
from weave_cli.net.overlays import IPV6_OVERHEAD
from weave_cli.router.datapath.connection import Connection
from weave_cli.router.datapath.overlay.heartbeat_pace import CHECK_S, MIN_INTERVAL_S, HeartbeatPace, Latency
from weave_cli.router.datapath.overlay.interface import Held, Neighbour
from weave_cli.router.datapath.overlay.vni_header import VXLAN_HEADER
from weave_cli.router.datapath.paths import Paths
from weave_cli.router.datapath.vxlan.connection import HeartbeatReady, VxlanConnection
from weave_cli.router.datapath.vxlan.heartbeat import (
    ETHERNET_HEADER_LEN,
    ETHERTYPE,
    Heartbeat,
    HeartbeatKind,
    decode_heartbeat,
)
from weave_cli.router.datapath.vxlan.wireguard import is_tunnel_address

#: With up to this many neighbours, heartbeats are sent together. With more, they are spread over time.
_MAX_SENT_TOGETHER: Final = 10
#: Relays get this many times more heartbeats. Kept low: while a mesh forms, one peer is everyone's relay.
_RELAY_RATE_FACTOR: Final = 4


class PeerMtuChanged:
    """The size of a neighbour's large heartbeats has changed."""


class VxlanPaths(Paths[VxlanConnection]):
    """The VXLAN side of all connections. `on_event(conn_id, event)` gets all events except heartbeats."""

    def __init__(
        self,
        us: PeerName,
        *,
        source: str,
        rng: random.Random,
        on_event: Callable[[int, Any], None],
        latency: Latency,
    ) -> None:
        super().__init__(self._handle_event, latency)
        self._us = us
        self._rng = rng
        self._report = on_event
        self._probes: dict[int, PathProbe] = {}
        self._socket: HeartbeatSocket | None = None
        #: The neighbours with the addresses that VXLAN sends to, which may be inside the tunnel.
        self.ends: dict[int, Neighbour] = {}
        self._by_uid: dict[int, int] = {}
        self._pace = HeartbeatPace()
        self._interval_s = MIN_INTERVAL_S
        self._relays: Collection[PeerName] = ()
        self._mtu = 0
        #: The source address of VXLAN packets outside the tunnel; empty to let routing choose.
        self.source = source

    def open(self) -> None:
        """Listen for heartbeats; call it again after devices were recreated. Raises HostError."""
        self._close_socket()
        self._socket = HeartbeatSocket()
        asyncio.get_running_loop().add_reader(self._socket, self._on_readable)

    def close(self) -> None:
        for conn_id in list(self.overlays):
            self.release(conn_id)
        self._close_socket()

    def connect(self, connection: Connection, mtu: int) -> None:
        """Prepare a connection for `start`. Raises HostError if there is no route."""
        end = connection.vxlan_end
        source = connection.tunnel.address if connection.tunnel else self.source
        self._mtu = mtu
        self._probes[end.conn_id] = PathProbe(end.address, end.udp_port, source=source)
        self.overlays[end.conn_id] = VxlanConnection(
            connection.neighbour,
            us=self._us,
            mtu=mtu,
            rng=self._rng,
            overlay=connection.kernel_overlay,
            latency=self._latency,
        )
        self.ends[end.conn_id] = end
        self._by_uid[end.uid] = end.conn_id
        self._ask_for_interval(end.conn_id)
        self._update_interval()

    def set_mtu(self, mtu: int) -> None:
        self._mtu = mtu
        for conn_id in list(self.overlays):
            self.drive(conn_id, lambda overlay, now: overlay.set_mtu(mtu, now))

    def set_relays(self, names: frozenset[PeerName]) -> None:
        """Set the relays, which need faster heartbeats because sleeve is in active use on their paths."""
        changed = names.symmetric_difference(self._relays)
        self._relays = names
        for conn_id, overlay in list(self.overlays.items()):
            if overlay.neighbour.name in changed:
                self._ask_for_interval(conn_id)

    def release(self, conn_id: int) -> None:
        if (overlay := self.overlays.get(conn_id)) and self._by_uid.get(overlay.neighbour.uid) == conn_id:
            del self._by_uid[overlay.neighbour.uid]
        super().release(conn_id)
        self.ends.pop(conn_id, None)
        asyncio.get_running_loop().call_soon(self._update_interval)
        if probe := self._probes.pop(conn_id, None):
            probe.close()

    def is_working(self, conn_id: int) -> bool:
        return conn_id in self.overlays and self.overlays[conn_id].is_working

    def list_silent_tunnels(self) -> set[str]:
        """The tunnel addresses to which no connection has a working path."""
        tunnels = {end.address for end in self.ends.values() if is_tunnel_address(end.address)}
        return tunnels - {end.address for conn_id, end in self.ends.items() if self.is_working(conn_id)}

    def carries_large_frames(self, conn_id: int) -> bool:
        return self.is_working(conn_id) and not self.overlays[conn_id].has_black_hole

    def _handle_event(self, conn_id: int, event: Any) -> None:
        send_error = None
        if isinstance(event, Held) and self.overlays[conn_id].has_worked:
            loop = asyncio.get_running_loop()
            if self._pace.on_silence(loop.time(), self._latency.seconds):
                loop.call_soon(self._update_interval)
                loop.call_later(CHECK_S + 1, self._update_interval)
        if not isinstance(event, HeartbeatReady):
            self._report(conn_id, event)
        elif event.kind is HeartbeatKind.FULL_SIZE:
            path_mtu, send_error = self._probes[conn_id].send(event.frame)
            if path_mtu is not None:
                self.overlays[conn_id].on_path_mtu(path_mtu, asyncio.get_running_loop().time())
        elif self._socket is not None:
            send_error = self._socket.send(event.frame, self._probes[conn_id].device)
        if send_error is not None:
            self.overlays[conn_id].on_send_error(send_error)

    def _update_interval(self) -> None:
        interval_s = self._pace.interval_s(len(self.overlays), asyncio.get_running_loop().time())
        if interval_s != self._interval_s:
            self._interval_s = interval_s
            for conn_id in list(self.overlays):
                self._ask_for_interval(conn_id)

    def _ask_for_interval(self, conn_id: int) -> None:
        def ask(overlay: VxlanConnection, now: float) -> None:
            divisor = _RELAY_RATE_FACTOR if overlay.neighbour.name in self._relays else 1
            overlay.request_interval(max(self._interval_s // divisor, MIN_INTERVAL_S), now)

        self.drive(conn_id, ask)

    def _wake(self, conn_id: int) -> None:
        super()._wake(conn_id)
        self._send_heartbeats_together()

    def _send_heartbeats_together(self) -> None:
        """Send the heartbeats that are due soon, since the router is awake anyway."""
        if len(self.overlays) <= _MAX_SENT_TOGETHER:
            for conn_id, overlay in list(self.overlays.items()):
                if overlay.send_heartbeat_early(asyncio.get_running_loop().time()):
                    self.drive(conn_id, lambda overlay, now: None)

    def _on_readable(self) -> None:
        assert self._socket is not None
        for frame in self._socket.receive():
            if heartbeat := decode_heartbeat(frame):
                self._receive_heartbeat(heartbeat, len(frame) - ETHERNET_HEADER_LEN)
        self._send_heartbeats_together()

    def _receive_heartbeat(self, heartbeat: Heartbeat, size: int) -> None:
        if (conn_id := self._by_uid.get(heartbeat.uid)) is None:
            return
        if heartbeat.kind is not HeartbeatKind.PLAIN:
            if size != self.overlays[conn_id].peer_mtu:
                self.drive(conn_id, lambda overlay, now: overlay.on_peer_mtu(size))
                self._report(conn_id, PeerMtuChanged())
            if size > self._mtu:
                # The bridge drops container frames of that size. Without acknowledgements, the neighbour
                # switches to `sleeve`, which fragments them.
                return
        self.drive(conn_id, lambda overlay, now: overlay.receive_heartbeat(heartbeat, now))

    def _close_socket(self) -> None:
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None


# From asm/socket.h; the socket module does not have it.
_SO_RCVBUFFORCE: Final = 33

#: Holds the large heartbeats of hundreds of neighbours while the router is busy; the default holds about 80.
_BUFFER_BYTES: Final = 2 << 20
_MAX_FRAME_LEN: Final = 65_600
#: Frames to read before yielding to other tasks.
_BATCH: Final = 64


class HeartbeatSocket:
    """Sends small heartbeats through the VXLAN device, and receives all heartbeats on the bridge.

    The kernel delivers a frame that is addressed to a bridge port to the bridge itself, without flooding it.
    """

    def __init__(self) -> None:
        """Open the packet sockets for heartbeats.

        Raises HostError if the devices do not exist or packet sockets are not allowed.
        """
        self._sender = _packet_socket()
        try:
            self._receiver = _packet_socket()
        except HostError:
            self._sender.close()
            raise
        try:
            self._receiver.bind((BRIDGE, ETHERTYPE))
            with suppress(PermissionError):  # in a user namespace
                self._receiver.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        except OSError as error:
            self.close()
            raise HostError(f"cannot listen for heartbeats on {BRIDGE}: {error.strerror}") from error

    def fileno(self) -> int:
        return self._receiver.fileno()

    def send(self, frame: bytes, device: str = AUTOMATIC.vxlan) -> str | None:
        """Send a frame through a VXLAN device. Returns the error text on failure."""
        try:
            self._sender.sendto(frame, (device, 0))
        except OSError as error:
            return error.strerror
        return None

    def receive(self) -> list[bytes]:
        """Read up to _BATCH pending frames."""
        frames: list[bytes] = []
        try:
            while len(frames) < _BATCH:
                frames.append(self._receiver.recv(_MAX_FRAME_LEN))
        except BlockingIOError:
            pass
        except OSError as error:
            # The bridge is down or gone, and will be recreated.
            if error.errno not in (errno.ENETDOWN, errno.ENODEV, errno.ENXIO):
                raise
        return frames

    def close(self) -> None:
        self._sender.close()
        self._receiver.close()


class ProbeResult(NamedTuple):
    """The kernel's path MTU, and the text of a socket error, if any.

    The MTU assumes an IPv4 header, even on an IPv6 path. It is None while the kernel has no route.
    """

    path_mtu: int | None
    send_error: str | None


class PathProbe:
    """Sends DF packets to a neighbour's VXLAN port, and reports the path MTU."""

    def __init__(self, address: str, udp_port: int, *, source: str = "") -> None:
        """Open a socket to the neighbour's VXLAN port.

        `source` is the local address to send from. Raises HostError if there is no route.
        """
        #: The VXLAN device for this address family.
        self.device = AUTOMATIC.vxlan_to(address)
        self._overhead = IPV6_OVERHEAD if is_ipv6(address) else 0
        self._socket = socket.socket(family_of(address), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            set_fragmentation(self._socket, address, PMTUDISC_PROBE)
            self._socket.bind((source, 0))
            self._socket.connect(make_socket_address(address, udp_port))
        except OSError as error:
            self._socket.close()
            raise HostError(f"cannot reach {address}: {error.strerror}") from error

    def send(self, frame: bytes) -> ProbeResult:
        """Send a frame. The outcome includes local errors, and ICMP errors for earlier frames."""
        send_error = self._pending_error()
        try:
            self._socket.send(VXLAN_HEADER + frame)
        except OSError as error:
            # EMSGSIZE is reported through the path MTU.
            if error.errno != errno.EMSGSIZE:
                send_error = error.strerror
        return ProbeResult(self._path_mtu(), send_error)

    def close(self) -> None:
        self._socket.close()

    def _pending_error(self) -> str | None:
        code = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        return os.strerror(code) if code not in (0, errno.EMSGSIZE) else None

    def _path_mtu(self) -> int | None:
        try:
            return read_path_mtu(self._socket) - self._overhead
        except OSError:  # ENOTCONN: the socket's route is gone
            return None


def _packet_socket() -> socket.socket:
    try:
        return socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    except PermissionError as error:
        raise HostError(
            "cannot open a packet socket: not permitted",
            hint="The router needs the capability NET_RAW in the host's network.",
        ) from error
