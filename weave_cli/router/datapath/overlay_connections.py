"""Starts and ends the overlays of each connection, passes on their events, and reports their state.

VXLAN carries what it can in the kernel; the forwarder carries the rest, through the TAP device.
failover.py moves frames between the two. Connections are identified by the mesh's connection IDs. Results are
reported through callbacks, never synchronously.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.network import HostNetwork
from weave_cli.router.datapath.connection import Connection, TunnelKeys
from weave_cli.router.datapath.failover import Failover
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import (
    SLEEVE,
    VXLAN,
    WIREGUARD,
    ControlReady,
    IntervalChanged,
    Neighbour,
    PathMtuChanged,
    VxlanMode,
)
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.sleeve.paths import BroadcastRoutes, SleevePaths
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.paths import PeerMtuChanged, VxlanPaths
from weave_cli.router.datapath.vxlan.reasons import Obstacle
from weave_cli.router.datapath.vxlan.wireguard import SUB_TAG_KEY
from weave_cli.router_api.report.mesh import OverlayFallback

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features

log = logging.getLogger(__name__)

_SWITCHED_OFF: Final = Obstacle("switched off on this host, by WEAVE_NO_FASTDP")


class OverlayConnections:
    """`vxlan` and `sleeve` test the paths of all connections, and `kernel` has their forwarding entries."""

    #: Set by `report_to`. There is no default, so that missing wiring fails.
    _send_control: Callable[[int, int, bytes], None]

    def __init__(
        self,
        settings: DataPathSettings,
        *,
        source: str | None,
        rng: random.Random,
        mtu: Callable[[], int],
        tasks: Tasks,
    ) -> None:
        """Start with no connections.

        `source` is the source address of VXLAN packets outside the tunnel; None lets routing choose.
        `mtu` returns the MTU of the bridge and containers, once the host's network is set up.
        """
        self.overlays: tuple[str, ...] = (VXLAN, SLEEVE) if settings.wants_vxlan else (SLEEVE,)
        latency = Latency()
        self.vxlan = VxlanPaths(
            settings.name, source=source or "", rng=rng, on_event=self._on_kernel_event, latency=latency
        )
        self.sleeve = SleevePaths(
            settings.name,
            udp_port=settings.mesh_port,
            host=settings.host,
            trusted_subnets=settings.clear_sources,
            limit=settings.limit,
            on_event=lambda conn_id, event: self._on_event(conn_id, SLEEVE, event),
            latency=latency,
        )
        self.kernel = VxlanFdb(
            linger_s=settings.linger_s,
            may_inherit=settings.allows_vxlan,
            on_mode_change=self.sleeve.set_vxlan_mode,
        )
        #: A change of the host's devices that new connections wait for.
        self.preparation: asyncio.Task[None] | None = None
        self._on_mtu_evidence: Callable[[], None] = lambda: None
        self._on_routes: Callable[[frozenset[PeerName]], None] = lambda _: None
        self._settings = settings
        self._mtu = mtu
        self._tasks = tasks
        self._connections: dict[int, Connection] = {}
        self._next_hops: frozenset[PeerName] = frozenset()
        self._keys = TunnelKeys(settings, self.kernel, self._on_event)
        self._failover = Failover(self.vxlan, self.sleeve, self.kernel, tasks)

    def report_mtu_evidence_to(self, callback: Callable[[], None]) -> None:
        """Set the callback for when there is a new path, or news about the MTU of a path or a neighbour."""
        self._on_mtu_evidence = callback

    def report_routes_to(self, callback: Callable[[frozenset[PeerName]], None]) -> None:
        """Set the callback that gets the other peers that have a route, after each change of the routes."""
        self._on_routes = callback

    def report_to(
        self,
        *,
        on_established: Callable[[int], None],
        on_failed: Callable[[int, str], None],
        send_control: Callable[[int, int, bytes], None],
    ) -> None:
        """Set the callbacks. Required before the first connection starts.

        `on_established(conn_id)`: frames get through.
        `on_failed(conn_id, reason)`: no overlay works, so the connection must be closed.
        `send_control(conn_id, tag, payload)`: send a message to the neighbour.
        """
        self._failover.on_established = on_established
        self._failover.on_failed = on_failed
        self._send_control = send_control

    def use_tunnel(self, tunnel: Tunnel | None, obstacle: Obstacle | None) -> None:
        """Set the WireGuard device for new connections, or the reason why there is none."""
        self._keys.tunnel = tunnel
        self._keys.obstacle = obstacle
        if tunnel is not None:
            self.overlays = (VXLAN, WIREGUARD, SLEEVE)

    async def resume(self, network: HostNetwork) -> None:
        """Restore forwarding entries and sockets after the devices were recreated."""
        self._keys.tunnel = network.tunnel
        self.vxlan.set_mtu(self._mtu())
        await self.kernel.resume(
            has_tunnel=network.tunnel is not None, has_vxlan6=network.vxlan6_index is not None
        )
        self.vxlan.open()
        for connection in self._connections.values():
            if connection.has_our_key:  # a recreated device has a new key
                self._keys.offer(connection)
        await self.sleeve.resume(self._mtu(), has_tap=network.tap_index is not None)

    def clear(self) -> None:
        """Forget all connections, so that their later events are ignored."""
        for connection in self._connections.values():
            connection.has_ended = True
        self._connections.clear()

    def start_connection(
        self,
        conn_id: int,
        features: Features,
        *,
        connection_uid: int,
        remote_ip: str,
        outbound: bool,
        address: str,
        session_key: bytes | None = None,
    ) -> None:
        """Start the overlays of a connection after its handshake.

        `address` is the dialled host:port. `session_key` encrypts frames; None means unencrypted.
        """
        connection = Connection(
            self._settings,
            features,
            conn_id=conn_id,
            uid=connection_uid,
            remote_ip=remote_ip,
            dialled=address if outbound else None,
            session_key=session_key,
            overlays=self.overlays,
        )
        if SLEEVE in connection.common:
            self.sleeve.connect(connection)
        obstacle = self._connect_vxlan(connection)
        tried = connection.choose_overlays(obstacle)
        # Otherwise each attempt would look like a new host that is about to work.
        connection.changed_at = self._failover.cut_off_at.get(features.name, connection.changed_at)
        self._connections[conn_id] = connection
        self._on_mtu_evidence()
        if tried:
            connection.start = self._tasks.start(self._start(connection))
        else:
            self._failover.give_up(connection, self._explain_no_overlay(connection))

    def receive_control(self, conn_id: int, tag: int, payload: bytes) -> None:
        """Handle a message with tag 1, 2, 3 or 7; ignored if its connection has ended.

        Raises RemoteProtocolError if the peer must not send it on this connection.
        """
        connection = self._connections.get(conn_id)
        if connection is None:
            return
        name, sub_tag, body = connection.controls.decode(tag, payload)
        if name == WIREGUARD and sub_tag == SUB_TAG_KEY:
            self._tasks.start(self._admit(connection, body))
        else:
            self._paths(name).receive_control(conn_id, sub_tag, body)

    def end_connection(self, conn_id: int) -> None:
        """End a connection, if it is known. A working VXLAN path stays in use for a while."""
        if (connection := self._connections.pop(conn_id, None)) is None:
            return
        connection.has_ended = True
        self._failover.record_cut_off(connection)
        lingers = self.vxlan.is_working(conn_id)
        self.vxlan.release(conn_id)
        self.sleeve.release(conn_id)
        self.kernel.end(conn_id, lingers=lingers)

    def expel_host(self, ip: str, *, is_revoked: bool = False) -> None:
        """Revoke the remaining tunnel access of a host that was forgotten or lacks the password.

        is_revoked: also stop sending to it without the tunnel, as in a trusted subnet.
        """
        self.kernel.revoke_tunnel_access(ip)
        if is_revoked:
            self.kernel.stop_sending(ip)

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: BroadcastRoutes) -> None:
        """Set the next hop to every peer, and the recipients of each peer's broadcasts.

        A neighbour that is the next hop to other peers relays our broadcasts to them.
        """
        hops = {name: hop for name, hop in unicast.items() if hop != UNKNOWN_PEER}
        self.sleeve.set_routes(hops, broadcast)
        indirect = frozenset(name for name, hop in hops.items() if hop != name)
        self.kernel.set_indirect(indirect)
        self._next_hops = frozenset(hops[name] for name in indirect)
        self.vxlan.set_relays(self._next_hops)
        self._choose_relays()
        self._on_routes(frozenset(hops))

    def list_neighbours(self) -> list[Neighbour]:
        """The neighbours that offer a kernel overlay. Sleeve alone needs no common MTU."""
        connections = self._connections.values()
        return [each.neighbour for each in connections if VXLAN in each.common]

    def attributes(self, conn_id: int) -> dict[str, str | int | bool]:
        """For status pages: the overlay that carries frames, its MTU, and why no better one does.

        If no overlay works, it says what sleeve is waiting for, because sleeve takes a minute to time out.
        """
        connection = self._connections.get(conn_id)
        if connection is None:
            return {}
        best = self._failover.find_working(connection)
        attributes = {} if best is None else self._paths(best).attributes(conn_id)
        if best is None and (waiting_for := self.sleeve.waits_for(conn_id)):
            attributes[SLEEVE] = waiting_for
        return {**attributes, **connection.switch.fallback_reasons()}

    def fallback(self, conn_id: int) -> OverlayFallback | None:
        """Why the connection does not use its kernel overlay; None if it does, or no reason is known yet."""
        connection = self._connections.get(conn_id)
        return None if connection is None else connection.fallback()

    def is_only_sleeve_down(self, conn_id: int) -> bool:
        """Whether the kernel overlay works, but sleeve, which carries all relayed frames, does not."""
        connection = self._connections.get(conn_id)
        if connection is None or connection.switch.best != connection.kernel_overlay:
            return False
        return not connection.switch.works(SLEEVE) or bool(self.sleeve.waits_for(conn_id))

    def seconds_unchanged(self, conn_id: int) -> int:
        """Seconds since the connection started or last changed its overlay."""
        connection = self._connections.get(conn_id)
        return 0 if connection is None else int(read_steady() - connection.changed_at)

    def diagnostics(self) -> dict[str, Any]:
        """What the kernel carries to each neighbour, by overlay. Empty for sleeve, as in Go routers."""
        modes = self.kernel.modes()
        vxlan_mode = [
            {
                "Name": format_peer_name(connection.neighbour.name),
                "Address": connection.neighbour.address,
                "Carries": modes.get(conn_id, VxlanMode.NOTHING).name.lower(),
            }
            for conn_id, connection in self._connections.items()
        ]
        return {VXLAN: {"Port": self._settings.vxlan_port, "Carriage": vxlan_mode}, SLEEVE: None}

    def _choose_relays(self) -> None:
        """Choose the next hops that relay frames.

        A relay needs a working sleeve. Otherwise the kernel floods to it, to reach at least that host.
        """
        working = (other.neighbour.name for other in self._connections.values() if other.switch.works(SLEEVE))
        self.kernel.set_relays(self._next_hops.intersection(working))

    def _connect_vxlan(self, connection: Connection) -> Obstacle | None:
        """Prepare the path of the kernel overlay, or return why it cannot be tried."""
        if VXLAN not in self.overlays:
            return _SWITCHED_OFF
        if obstacle := self._keys.find_obstacle(connection, self._connections.values()):
            return obstacle
        if obstacle := connection.find_obstacle(self._settings.vxlan_port):
            return obstacle
        try:
            self.vxlan.connect(connection, self._mtu())
        except HostError as error:
            return Obstacle(error.message)
        return None

    def _explain_no_overlay(self, connection: Connection) -> str:
        if connection.common:
            reason = connection.switch.fallback_reasons().get(connection.kernel_overlay)
            return f"no working forwarders to {connection.label}: {connection.kernel_overlay}: {reason}"
        theirs = " ".join(connection.offered) or "none"
        return f"no overlays in common with peer (it offers {theirs}, we offer {' '.join(self.overlays)})"

    async def _start(self, connection: Connection) -> None:
        """Start the overlays. VXLAN heartbeats wait for a forwarding entry, or they would be flooded."""
        self.sleeve.start(connection.id)
        if self.preparation is not None and not self.preparation.done():
            await asyncio.wait((self.preparation,))
            if connection.has_ended:
                return
        try:
            await self.kernel.begin(connection.vxlan_end)
        except (HostError, OSError) as error:
            self._failover.give_up_kernel_overlay(connection, str(error))
            return
        if connection.is_initiator and connection.switch.is_tried(WIREGUARD):
            self._keys.offer(connection)
        self.vxlan.start(connection.id)

    async def _admit(self, connection: Connection, key_offer: bytes) -> None:
        """Admit a neighbour to the tunnel once its connection has started.

        The neighbour's key may arrive while our devices are still being prepared.
        """
        if connection.start is not None and not connection.start.done():
            await asyncio.wait((connection.start,))
        await self._keys.admit(connection, key_offer)

    def _on_kernel_event(self, conn_id: int, event: Any) -> None:
        if connection := self._connections.get(conn_id):
            self._on_event(conn_id, connection.kernel_overlay, event)

    def _on_event(self, conn_id: int, overlay: str, event: Any) -> None:
        """Handle an event of an overlay."""
        connection = self._connections.get(conn_id)
        if connection is None:
            return
        match event:
            case ControlReady(sub_tag=sub_tag, body=body):
                tag, payload = connection.controls.encode(overlay, sub_tag, body)
                self._send_control(conn_id, tag, payload)
            case PathMtuChanged(text=text, has_lower_mtu=has_lower_mtu):
                log.log(logging.WARNING if has_lower_mtu else logging.INFO, "%s", text)
                self._on_mtu_evidence()
            case PeerMtuChanged():
                self._on_mtu_evidence()
            case IntervalChanged(factor=factor):
                self.sleeve.drive(conn_id, lambda sleeve, now: sleeve.slow_down(factor, now))
            case _:
                self._failover.handle(connection, overlay, event)
                if overlay == SLEEVE:
                    self._choose_relays()

    def _paths(self, overlay: str) -> VxlanPaths | SleevePaths:
        return self.sleeve if overlay == SLEEVE else self.vxlan
