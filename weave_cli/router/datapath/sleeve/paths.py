"""Runs overlay `sleeve` for all connections, and the forwarder that forwards their frames.

All state that the process needs is kept here, so that it can be restarted at any time.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from weave_cli.base.errors import HostError
from weave_cli.base.host_port import WILDCARDS
from weave_cli.base.peer_names import PeerName
from weave_cli.host.netlink.ip_sockets import allow_missing_address, family_of, has_ipv6, make_socket_address
from weave_cli.host.system.listeners import describe_bind_error
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.datapath.connection import Connection
from weave_cli.router.datapath.forwarder.messages import (
    BroadcastWanted,
    ForgetNeighbour,
    LargeFramesSent,
    MacForgotten,
    MacLearned,
    Message,
    PathMtuFound,
    SendFailed,
    SendSpecial,
    SetBroadcast,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
    UdpAddress,
)
from weave_cli.router.datapath.forwarder.sleeve_packets import MAX_IP_PACKET
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import Failed, VxlanMode
from weave_cli.router.datapath.paths import Paths
from weave_cli.router.datapath.sleeve.connection import (
    ECHO_FEATURE,
    LinkChanged,
    SleeveConnection,
    SpecialReady,
    completes_checksums,
)
from weave_cli.router.datapath.sleeve.process import SleeveProcess
from weave_cli.router.datapath.sleeve.tap_ports import TapPorts

log = logging.getLogger(__name__)

#: Returns the neighbours that get a frame which this peer broadcast.
BroadcastRoutes = Callable[[PeerName], tuple[PeerName, ...]]

_NO_ROUTES: Final = SetRoutes(unicast={}, broadcast=())


@dataclass(slots=True)
class _Path:
    """The forwarder's settings for one connection.

    `settings` was last sent to the process. The VXLAN addresses are sent only while VXLAN works.
    """

    settings: SetNeighbour
    vxlan_address: UdpAddress
    vxlan_source: UdpAddress | None


class SleevePaths(Paths[SleeveConnection]):
    """The sleeve side of all connections. `on_event(conn_id, event)` gets the events not handled here."""

    def __init__(
        self,
        us: PeerName,
        *,
        udp_port: int,
        host: str | None,
        trusted_subnets: tuple[Cidr, ...] | None,
        limit: NetworkLimit,
        on_event: Callable[[int, Any], None],
        latency: Latency,
    ) -> None:
        super().__init__(self._handle_event, latency)
        self._us = us
        self._udp_address = (host or ("::" if has_ipv6() else "0.0.0.0"), udp_port)
        self._report = on_event
        self._paths: dict[int, _Path] = {}
        self._routes = _NO_ROUTES
        self._broadcast: BroadcastRoutes = lambda source: ()
        self._udp: socket.socket | None = None
        self.process = SleeveProcess(
            us,
            trusted_subnets=trusted_subnets,
            on_start=self._send_state,
            on_message=self._on_message,
            on_end=self._on_process_exit,
        )
        self.taps = TapPorts(self.process, limit)

    async def prepare(self) -> None:
        """Bind the UDP port and create the TAP device. Raises HostError."""
        self._udp = _bind_udp(*self._udp_address)
        await self.taps.automatic.open()

    def restrict_to_ipv4(self) -> None:
        """Stop receiving IPv6 packets. Call it between `prepare` and `open`. Raises HostError."""
        if self._udp is not None and self._udp_address[0] == "::":
            self._udp.close()
            self._udp = _bind_udp("0.0.0.0", self._udp_address[1])

    async def open(self, mtu: int) -> None:
        """Add the TAP device to the bridge and start the process. Raises HostError."""
        assert self._udp is not None and self.taps.automatic.descriptor is not None, "not prepared"
        await self.taps.automatic.attach(mtu)
        await self.process.start(self.taps.automatic.descriptor, self._udp)

    async def resume(self, mtu: int, *, has_tap: bool) -> None:
        """Reattach the TAP device after a repair, or recreate it if not `has_tap`. Raises HostError."""
        if has_tap:
            await self.taps.automatic.attach(mtu)
            return
        await self.process.stop()
        self._on_process_exit("the TAP device was removed")
        await self.taps.automatic.open()
        await self.open(mtu)

    async def close(self) -> None:
        for conn_id in list(self._paths):
            self.release(conn_id)
        await self.process.stop()
        self.taps.close()
        if self._udp is not None:
            self._udp.close()
            self._udp = None

    def connect(self, connection: Connection) -> None:
        """Prepare a connection for `start`."""
        overlay = self.overlays[connection.id] = SleeveConnection(
            connection.sleeve_end,
            is_initiator=connection.is_initiator,
            is_sealed=connection.session_key is not None,
            latency=self._latency,
            has_echo=ECHO_FEATURE in connection.features,
        )
        settings = SetNeighbour(
            conn_id=connection.id,
            name=connection.neighbour.name,
            session_key=connection.session_key,
            is_initiator=connection.is_initiator,
            completes_checksums=completes_checksums(connection.features),
            **overlay.link._asdict(),
        )
        vxlan_address = (connection.vxlan_end.address, connection.vxlan_end.udp_port)
        vxlan_source = None if connection.tunnel is None else (connection.tunnel.address, 0)
        self._paths[connection.id] = _Path(settings, vxlan_address, vxlan_source)

    def start(self, conn_id: int) -> None:
        if path := self._paths.get(conn_id):
            self.process.send(path.settings)
            super().start(conn_id)

    def release(self, conn_id: int) -> None:
        if path := self._paths.pop(conn_id, None):
            super().release(conn_id)
            self.process.send(ForgetNeighbour(conn_id=conn_id))
            self._update_tap_entries(path.settings.name)

    def waits_for(self, conn_id: int) -> str:
        """What the path is waiting for; empty if it works."""
        return self.overlays[conn_id].waits_for if conn_id in self.overlays else ""

    def set_vxlan_mode(self, conn_id: int, vxlan_mode: VxlanMode) -> None:
        if path := self._paths.get(conn_id):
            is_reached = vxlan_mode is not VxlanMode.NOTHING
            settings = replace(
                path.settings,
                vxlan_mode=vxlan_mode,
                vxlan_address=path.vxlan_address if is_reached else None,
                vxlan_source=path.vxlan_source if is_reached else None,
            )
            self._send_settings(path, settings)
            self._update_tap_entries(path.settings.name)

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: BroadcastRoutes) -> None:
        """Set the routes. `unicast` excludes the local peer."""
        self._broadcast = broadcast
        self._routes = SetRoutes(unicast=unicast, broadcast=broadcast(self._us))
        self.process.send(self._routes)

    def _handle_event(self, conn_id: int, event: Any) -> None:
        path = self._paths[conn_id]
        match event:
            case LinkChanged(link=link):
                if (before := path.settings.mtu) not in (link.mtu, MAX_IP_PACKET):
                    label = self.overlays[conn_id].neighbour.label
                    log.info("the MTU of sleeve to %s changed from %d to %d", label, before, link.mtu)
                self._send_settings(path, replace(path.settings, **link._asdict()))
            case SpecialReady(frame=frame, dont_fragment=dont_fragment):
                self.process.send(SendSpecial(conn_id=conn_id, frame=frame, dont_fragment=dont_fragment))
            case _:
                self._report(conn_id, event)

    def _update_tap_entries(self, name: PeerName) -> None:
        """Update the bridge's forwarding entries for a peer's containers.

        Containers of a peer are behind the TAP port, unless VXLAN works on one of its connections.
        """
        paths = (path for path in self._paths.values() if path.settings.name == name)
        is_reached = any(path.settings.vxlan_mode is not VxlanMode.NOTHING for path in paths)
        self.taps.set_reached_by_vxlan(name, is_reached)

    def _send_settings(self, path: _Path, settings: SetNeighbour) -> None:
        path.settings = settings
        self.process.send(settings)

    def _send_state(self) -> None:
        self.process.send(self._routes)
        for path in self._paths.values():
            self.process.send(path.settings)
        self.taps.send_state()

    def _on_process_exit(self, reason: str) -> None:
        self.taps.on_process_exit()
        for conn_id, path in list(self._paths.items()):
            if path.settings.session_key is not None:
                # The sequence numbers are lost, and a nonce must not be reused with the same key.
                self.release(conn_id)
                failure = Failed(f"{reason}, and its session key cannot be reused", ends_connection=True)
                self._report(conn_id, failure)

    def _on_message(self, message: Message) -> None:
        match message:
            case SpecialReceived(conn_id=conn_id, frame=frame, address=address, local_ip=ip):
                self.drive(conn_id, lambda overlay, now: overlay.receive_special(frame, address, now, ip))
            case LargeFramesSent(conn_id=conn_id):
                self.drive(conn_id, SleeveConnection.check_mtu)
            case PathMtuFound(conn_id=conn_id, path_mtu=path_mtu):
                self.drive(conn_id, lambda overlay, now: overlay.on_path_mtu(path_mtu, now))
            case SendFailed(conn_id=conn_id, reason=reason):
                self.drive(conn_id, lambda overlay, now: overlay.on_send_error(reason))
            case BroadcastWanted(source=source):
                self.process.send(SetBroadcast(source=source, next_hops=self._broadcast(source)))
            case MacLearned() | MacForgotten():
                self.taps.on_message(message)
            case _:
                log.error("unexpected message from the forwarder: %s", message)


def _bind_udp(host: str, port: int) -> socket.socket:
    udp = socket.socket(family_of(host), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        if host == "::":
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        # The address of --host may appear later. A wildcard socket must not reply from one that is gone.
        if host not in WILDCARDS:
            allow_missing_address(udp)
        udp.bind(make_socket_address(host, port))
    except OSError as error:
        udp.close()
        raise HostError(
            f"cannot listen on UDP port {port} for overlay sleeve: {describe_bind_error('udp', port, error)}",
            hint="Stop that program, or set WEAVE_PORT to another port on all hosts.",
        ) from error
    return udp
