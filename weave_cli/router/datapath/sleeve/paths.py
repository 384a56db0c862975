"""Runs overlay `sleeve` for all connections, with the sleeve process for their frames.

Everything that the process has to know is kept here, so that it can be restarted at any time.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import PeerName
from weave_cli.host.netlink.ip_sockets import family_of, has_ipv6, make_socket_address
from weave_cli.host.system.listeners import find_listener
from weave_cli.net.addresses import Cidr
from weave_cli.router.datapath.forwarder.messages import (
    BroadcastWanted,
    ForgetNeighbour,
    MacForgotten,
    MacLearned,
    Message,
    PathMtuFound,
    SendRefused,
    SendSpecial,
    SetBroadcast,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
    UdpAddress,
)
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import Failed, Neighbour, VxlanMode
from weave_cli.router.datapath.paths import Paths
from weave_cli.router.datapath.sleeve.connection import (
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
    """`told` is what the process knows about it. For when VXLAN works: the neighbour's address, and ours if
    it matters.
    """

    told: SetNeighbour
    vxlan_address: UdpAddress
    vxlan_source: UdpAddress | None


class SleevePaths(Paths[SleeveConnection]):
    """The sleeve side of all connections. `act(conn_id, event)` gets events that concern the connection."""

    def __init__(
        self,
        us: PeerName,
        *,
        udp_port: int,
        host: str | None = None,
        trusted_subnets: tuple[Cidr, ...] | None = None,
        act: Callable[[int, Any], None],
        latency: Latency | None = None,
    ) -> None:
        super().__init__(self._do, latency)
        self._us = us
        self._udp_address = (host or ("::" if has_ipv6() else "0.0.0.0"), udp_port)
        self._act = act
        self._paths: dict[int, _Path] = {}
        self._routes = _NO_ROUTES
        self._broadcast: BroadcastRoutes = lambda source: ()
        self._udp: socket.socket | None = None
        self.process = SleeveProcess(
            us,
            trusted_subnets=trusted_subnets,
            on_start=self._tell_everything,
            on_message=self._hear,
            on_end=self._lose_process,
        )
        self.taps = TapPorts(self.process)

    async def prepare(self) -> None:
        """Bind the UDP port and make the TAP device. Raises HostError that names what is in the way."""
        self._udp = _bind_udp(*self._udp_address)
        await self.taps.automatic.open()

    def keep_to_ipv4(self) -> None:
        """Between `prepare` and `open`: take no packets of IPv6. Raises HostError."""
        if self._udp is not None and self._udp_address[0] == "::":
            self._udp.close()
            self._udp = _bind_udp("0.0.0.0", self._udp_address[1])

    async def open(self, mtu: int) -> None:
        """Add the TAP device to the bridge and start the process. Raises HostError."""
        assert self._udp is not None and self.taps.automatic.descriptor is not None, "prepare comes first"
        await self.taps.automatic.attach(mtu)
        await self.process.start(self.taps.automatic.descriptor, self._udp)

    async def resume(self, mtu: int, *, has_tap: bool) -> None:
        """The host's devices were made anew, and the TAP device too unless `has_tap`. Raises HostError."""
        if has_tap:
            await self.taps.automatic.attach(mtu)
            return
        await self.process.stop()
        self._lose_process("the TAP device was removed")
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

    def connect(
        self,
        neighbour: Neighbour,
        *,
        is_initiator: bool,
        session_key: bytes | None,
        vxlan_address: UdpAddress,
        vxlan_source: UdpAddress | None = None,
        features: Mapping[str, str],
    ) -> None:
        """Prepare a connection, which starts later; `neighbour.udp_port` is that of its sleeve."""
        conn_id = neighbour.conn_id
        overlay = self.overlays[conn_id] = SleeveConnection(
            neighbour,
            us=self._us,
            is_initiator=is_initiator,
            is_sealed=session_key is not None,
            latency=self._latency,
        )
        told = SetNeighbour(
            conn_id=conn_id,
            name=neighbour.name,
            session_key=session_key,
            is_initiator=is_initiator,
            completes_checksums=completes_checksums(features),
            **overlay.link._asdict(),
        )
        self._paths[conn_id] = _Path(told, vxlan_address, vxlan_source)

    def start(self, conn_id: int) -> None:
        if path := self._paths.get(conn_id):
            self.process.send(path.told)
            super().start(conn_id)

    def release(self, conn_id: int) -> None:
        """The connection ended; unknown ones are ignored."""
        if path := self._paths.pop(conn_id, None):
            super().release(conn_id)
            self.process.send(ForgetNeighbour(conn_id=conn_id))
            self._follow_vxlan_mode(path.told.name)

    def waits_for(self, conn_id: int) -> str:
        """What is missing until it works for the first time; empty if nothing is."""
        return self.overlays[conn_id].waits_for if conn_id in self.overlays else ""

    def set_vxlan_mode(self, conn_id: int, vxlan_mode: VxlanMode) -> None:
        if path := self._paths.get(conn_id):
            is_reached = vxlan_mode is not VxlanMode.NOTHING
            told = replace(
                path.told,
                vxlan_mode=vxlan_mode,
                vxlan_address=path.vxlan_address if is_reached else None,
                vxlan_source=path.vxlan_source if is_reached else None,
            )
            self._tell(path, told)
            self._follow_vxlan_mode(path.told.name)

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: BroadcastRoutes) -> None:
        """New routes; `unicast` is without ourselves."""
        self._broadcast = broadcast
        self._routes = SetRoutes(unicast=unicast, broadcast=broadcast(self._us))
        self.process.send(self._routes)

    def _do(self, conn_id: int, event: Any) -> None:
        path = self._paths[conn_id]
        match event:
            case LinkChanged(link=link):
                self._tell(path, replace(path.told, **link._asdict()))
            case SpecialReady(frame=frame, dont_fragment=dont_fragment):
                self.process.send(SendSpecial(conn_id=conn_id, frame=frame, dont_fragment=dont_fragment))
            case _:
                self._act(conn_id, event)

    def _follow_vxlan_mode(self, name: PeerName) -> None:
        """Containers of a peer are behind the TAP port, unless VXLAN works on one of its connections."""
        paths = (path for path in self._paths.values() if path.told.name == name)
        is_reached = any(path.told.vxlan_mode is not VxlanMode.NOTHING for path in paths)
        self.taps.set_reached_by_vxlan(name, is_reached)

    def _tell(self, path: _Path, told: SetNeighbour) -> None:
        path.told = told
        self.process.send(told)

    def _tell_everything(self) -> None:
        self.process.send(self._routes)
        for path in self._paths.values():
            self.process.send(path.told)
        self.taps.tell_everything()

    def _lose_process(self, reason: str) -> None:
        self.taps.lose_process()
        for conn_id, path in list(self._paths.items()):
            if path.told.session_key is not None:
                # its counters are lost, and a key must not be used from number 0 twice
                self._act(conn_id, Failed(f"{reason}, and a key serves one process only"))

    def _hear(self, message: Message) -> None:
        match message:
            case SpecialReceived(conn_id=conn_id, frame=frame, address=address):
                self.drive(conn_id, lambda overlay, now: overlay.receive_special(frame, address, now))
            case PathMtuFound(conn_id=conn_id, path_mtu=path_mtu):
                self.drive(conn_id, lambda overlay, now: overlay.on_path_mtu(path_mtu, now))
            case SendRefused(conn_id=conn_id, reason=reason):
                self.drive(conn_id, lambda overlay, now: overlay.on_refusal(reason))
            case BroadcastWanted(source=source):
                self.process.send(SetBroadcast(source=source, next_hops=self._broadcast(source)))
            case MacLearned() | MacForgotten():
                self.taps.hear(message)
            case _:
                log.error("the sleeve process said what only the router may say: %s", message)


def _bind_udp(host: str, port: int) -> socket.socket:
    made = socket.socket(family_of(host), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    try:
        if host == "::":
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        made.bind(make_socket_address(host, port))
    except OSError as error:
        made.close()
        owner = find_listener("udp", port)
        raise HostError(
            f"cannot listen on UDP port {port} for overlay sleeve: "
            + (f"in use by {owner}" if owner else str(error.strerror)),
            hint="Stop that program, or choose another port, the same on all hosts, with WEAVE_PORT.",
        ) from error
    return made
