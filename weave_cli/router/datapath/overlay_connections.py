"""Runs the overlays of each connection and selects the one that carries its frames.

VXLAN carries what it can in the kernel; the sleeve process carries the rest, through the TAP device.
Connections are identified by the mesh's connection IDs. Results are reported through callbacks, never
synchronously.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import HostError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.network import HostNetwork
from weave_cli.router.datapath.connection import Connection, TunnelKeys
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import (
    SLEEVE,
    VXLAN,
    WIREGUARD,
    BlackHole,
    ControlReady,
    Established,
    Failed,
    Held,
    IntervalChanged,
    Neighbour,
    PathMtuChanged,
    VxlanMode,
)
from weave_cli.router.datapath.overlay.switch import BestChanged, NoneWorks, OverlaySwitch, SwitchEvent
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.sleeve.connection import SILENCE_TIMEOUT_S, SLOW_INTERVAL_S, SleeveConnection
from weave_cli.router.datapath.sleeve.paths import BroadcastRoutes, SleevePaths
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.paths import PeerMtuChanged, VxlanPaths
from weave_cli.router.datapath.vxlan.reasons import Obstacle
from weave_cli.router.datapath.vxlan.wireguard import SUB_TAG_KEY
from weave_cli.router_api.report.mesh import FallbackCode, OverlayFallback

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features

log = logging.getLogger(__name__)

_MAX_CUT_OFF: Final = 1024
_SWITCHED_OFF: Final = Obstacle("switched off on this host, by WEAVE_NO_FASTDP")


class OverlayConnections:
    """Makes the decisions for all connections; `vxlan`, `sleeve` and `kernel` carry them out."""

    # Set by `report_to`. There are no defaults, so that missing wiring fails.
    _on_established: Callable[[int], None]
    _on_failed: Callable[[int, str], None]
    _send_control: Callable[[int, int, bytes], None]

    def __init__(
        self, settings: DataPathSettings, *, rng: random.Random, mtu: Callable[[], int], tasks: Tasks
    ) -> None:
        """Start with no connections.

        `mtu` returns the MTU of the bridge and containers, once the host's network is set up.
        """
        self.overlays: tuple[str, ...] = (VXLAN, SLEEVE) if settings.wants_vxlan else (SLEEVE,)
        latency = Latency()
        self.vxlan = VxlanPaths(settings.name, rng=rng, on_event=self._on_kernel_event, latency=latency)
        self.sleeve = SleevePaths(
            settings.name,
            udp_port=settings.mesh_port,
            host=settings.host,
            trusted_subnets=settings.clear_sources,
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
        #: Called when there is a new path, or news about the MTU of a path or a neighbour.
        self.on_mtu_evidence: Callable[[], None] = lambda: None
        #: Called with the other peers that have a route, after each change of the routes.
        self.on_routes: Callable[[frozenset[PeerName]], None] = lambda _: None
        self._settings = settings
        self._mtu = mtu
        self._tasks = tasks
        self._connections: dict[int, Connection] = {}
        #: Since when no overlay has worked, for neighbours whose last connection ended for that reason.
        self._cut_off_at: dict[PeerName, float] = {}
        self._next_hops: frozenset[PeerName] = frozenset()
        self._keys = TunnelKeys(settings, self.kernel, self._on_event)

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
        self._on_established = on_established
        self._on_failed = on_failed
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
        for conn_id, connection in self._connections.items():
            if connection.has_our_key:  # a recreated device has a new key
                self._keys.offer(conn_id, connection)
        await self.sleeve.resume(self._mtu(), has_tap=network.tap_index is not None)

    def clear(self) -> None:
        """Forget all connections, so that their later events are ignored."""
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
        vxlan_end = connection.vxlan_end
        kernel_overlay = connection.kernel_overlay
        common = connection.common
        if SLEEVE in common:
            self.sleeve.connect(
                connection.sleeve_end,
                is_initiator=outbound,
                session_key=session_key,
                vxlan_address=(vxlan_end.address, vxlan_end.udp_port),
                vxlan_source=None if connection.tunnel is None else (connection.tunnel.address, 0),
                features=features.extra,
            )
        obstacle = self._find_obstacle(connection) or self._connect_vxlan(connection)
        obstacles = {}
        if obstacle is not None:
            obstacles[kernel_overlay], connection.fallback_code = obstacle
        tried = tuple(name for name in common if name in (kernel_overlay, SLEEVE) and name not in obstacles)
        connection.switch = OverlaySwitch(tried, obstacles)
        # Otherwise each attempt would look like a new host that is about to work.
        connection.changed_at = self._cut_off_at.get(features.name, connection.changed_at)
        self._connections[conn_id] = connection
        self.on_mtu_evidence()
        if tried:
            connection.start = self._tasks.start(self._start(conn_id, connection))
        elif common:
            reason = f"{kernel_overlay}: {obstacles.get(kernel_overlay)}"
            self._fail(conn_id, f"no working forwarders to {connection.label}: {reason}")
        else:
            theirs = " ".join(connection.offered) or "none"
            ours = " ".join(self.overlays)
            self._fail(conn_id, f"no overlays in common with peer (it offers {theirs}, we offer {ours})")

    def receive_control(self, conn_id: int, tag: int, payload: bytes) -> None:
        """Handle a message with tag 1, 2, 3 or 7; ignored if its connection has ended.

        Raises RemoteProtocolError if the peer must not send it on this connection.
        """
        connection = self._connections.get(conn_id)
        if connection is None:
            return
        name, sub_tag, body = connection.controls.decode(tag, payload)
        if name == WIREGUARD and sub_tag == SUB_TAG_KEY:
            self._tasks.start(self._admit(conn_id, connection, body))
        else:
            self._paths(name).receive_control(conn_id, sub_tag, body)

    def end_connection(self, conn_id: int) -> None:
        """End a connection, if it is known. A working VXLAN path stays in use for a while."""
        if (connection := self._connections.pop(conn_id, None)) is None:
            return
        self._record_cut_off(conn_id, connection)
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
        self.on_routes(frozenset(hops))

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
        best = self._find_working(conn_id, connection)
        attributes = {} if best is None else self._paths(best).attributes(conn_id)
        if best is None and (waiting_for := self.sleeve.waits_for(conn_id)):
            attributes[SLEEVE] = waiting_for
        return {**attributes, **connection.switch.fallback_reasons()}

    def fallback(self, conn_id: int) -> OverlayFallback | None:
        """Why the connection does not use its kernel overlay; None if it does, or no reason is known yet."""
        connection = self._connections.get(conn_id)
        return None if connection is None else connection.fallback()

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

    def _record_cut_off(self, conn_id: int, connection: Connection) -> None:
        """Remember a connection that ends without a working overlay, unless it had no time to find one."""
        now = read_steady()
        has_tried = connection.is_established or now - connection.changed_at >= SLOW_INTERVAL_S
        if has_tried and self._find_working(conn_id, connection) is None:
            since = max(connection.changed_at, now - SILENCE_TIMEOUT_S)
            self._cut_off_at.setdefault(connection.neighbour.name, since)
        if len(self._cut_off_at) > _MAX_CUT_OFF:
            del self._cut_off_at[next(iter(self._cut_off_at))]

    def _find_working(self, conn_id: int, connection: Connection) -> str | None:
        """The overlay in use, unless that is a silent sleeve."""
        best = connection.switch.best
        return None if best == SLEEVE and self.sleeve.waits_for(conn_id) else best

    def _choose_relays(self) -> None:
        """Choose the next hops that relay frames.

        A relay needs a working sleeve. Otherwise the kernel floods to it, to reach at least that host.
        """
        working = (other.neighbour.name for other in self._connections.values() if other.switch.works(SLEEVE))
        self.kernel.set_relays(self._next_hops.intersection(working))

    def _find_obstacle(self, connection: Connection) -> Obstacle | None:
        """Why the kernel overlay cannot be tried on this connection; None if it can."""
        if VXLAN not in self.overlays:
            return _SWITCHED_OFF
        if connection.tunnel and (
            obstacle := self._keys.find_obstacle(connection, self._connections.values())
        ):
            return obstacle
        return connection.find_obstacle(self._settings.vxlan_port)

    def _connect_vxlan(self, connection: Connection) -> Obstacle | None:
        """Prepare the VXLAN path. Returns the reason on failure."""
        try:
            self.vxlan.connect(connection, self._mtu())
        except HostError as error:
            return Obstacle(error.message)
        return None

    async def _start(self, conn_id: int, connection: Connection) -> None:
        """Start the overlays. VXLAN heartbeats wait for a forwarding entry, or they would be flooded."""
        self.sleeve.start(conn_id)
        if self.preparation is not None and not self.preparation.done():
            await asyncio.wait((self.preparation,))
            if self._connections.get(conn_id) is not connection:
                return
        try:
            await self.kernel.begin(connection.vxlan_end)
        except (HostError, OSError) as error:
            self._fail_kernel_overlay(conn_id, connection, str(error))
            return
        if connection.is_initiator and connection.switch.is_tried(WIREGUARD):
            self._keys.offer(conn_id, connection)
        self.vxlan.start(conn_id)

    async def _admit(self, conn_id: int, connection: Connection, key_offer: bytes) -> None:
        """Admit a neighbour to the tunnel once its connection has started.

        The neighbour's key may arrive while our devices are still being prepared.
        """
        if connection.start is not None and not connection.start.done():
            await asyncio.wait((connection.start,))
        await self._keys.admit(conn_id, connection, key_offer)

    def _on_kernel_event(self, conn_id: int, event: Any) -> None:
        if connection := self._connections.get(conn_id):
            self._on_event(conn_id, connection.kernel_overlay, event)

    def _on_event(self, conn_id: int, overlay: str, event: Any) -> None:
        """Handle an event of an overlay."""
        connection = self._connections.get(conn_id)
        if connection is None:
            return
        switch = connection.switch
        match event:
            case ControlReady(sub_tag=sub_tag, body=body):
                tag, payload = connection.controls.encode(overlay, sub_tag, body)
                self._send_control(conn_id, tag, payload)
            case PathMtuChanged(text=text, has_lower_mtu=has_lower_mtu):
                log.log(logging.WARNING if has_lower_mtu else logging.INFO, "%s", text)
                self.on_mtu_evidence()
            case PeerMtuChanged():
                self.on_mtu_evidence()
            case IntervalChanged(factor=factor):
                self.sleeve.drive(conn_id, lambda sleeve, now: sleeve.slow_down(factor, now))
            case Established() if overlay != SLEEVE:
                self._tasks.start(self._carry(conn_id, connection))
            case Established():
                self._apply_switch_event(conn_id, connection, switch.established(overlay))
                self._choose_relays()
            case BlackHole(reason=reason):
                connection.set_fallback_code(FallbackCode.BLACK_HOLE)
                self.sleeve.drive(conn_id, SleeveConnection.verify)
                self._apply_switch_event(conn_id, connection, switch.found_black_hole(overlay, reason))
            case Held(reason=reason):
                connection.set_fallback_code(FallbackCode.NO_HEARTBEATS)
                self.sleeve.drive(conn_id, SleeveConnection.check)
                self.kernel.stop_forwarding(conn_id)
                self._apply_switch_event(conn_id, connection, switch.held(overlay, reason))
            case Failed(reason=reason):
                self._apply_switch_event(conn_id, connection, switch.failed(overlay, reason))
                self._choose_relays()

    async def _carry(self, conn_id: int, connection: Connection) -> None:
        """Add a working path to the kernel's forwarding entries, then report it as established."""
        overlay = connection.kernel_overlay
        try:
            await self.kernel.start_forwarding(conn_id)
        except (HostError, OSError) as error:
            self.kernel.stop_forwarding(conn_id)
            self._fail_kernel_overlay(conn_id, connection, str(error))
            return
        if self.vxlan.carries_large_frames(conn_id):
            had_black_hole = connection.switch.has_black_hole(overlay)
            self._apply_switch_event(conn_id, connection, connection.switch.established(overlay))
            if had_black_hole:
                self.sleeve.drive(conn_id, SleeveConnection.measure)

    def _fail_kernel_overlay(self, conn_id: int, connection: Connection, reason: str) -> None:
        connection.set_fallback_code(FallbackCode.OTHER)
        event = connection.switch.failed(connection.kernel_overlay, reason)
        self._apply_switch_event(conn_id, connection, event)

    def _apply_switch_event(self, conn_id: int, connection: Connection, event: SwitchEvent | None) -> None:
        """Apply a decision of the switch, unless the connection ended meanwhile."""
        if event is None or self._connections.get(conn_id) is not connection:
            return
        if isinstance(event, NoneWorks):
            self._fail(conn_id, f"no working forwarders to {connection.label}: {event.reason}")
            return
        self._on_best_changed(conn_id, connection, event)
        connection.changed_at = read_steady()
        if connection.is_established:
            before = event.before or "none"
            now = event.now or "none"
            why = "".join(f"; {name}: {text}" for name, text in connection.switch.fallback_reasons().items())
            log.info("%s: overlay changed from %s to %s%s", connection.label, before, now, why)
        else:
            connection.is_established = True
            self._cut_off_at.pop(connection.neighbour.name, None)
            self._on_established(conn_id)

    def _on_best_changed(self, conn_id: int, connection: Connection, event: BestChanged) -> None:
        """Update the kernel's forwarding after a connection's best overlay has changed.

        A path with a black hole for large frames is used only if no other works.
        """
        overlay = connection.kernel_overlay
        if event.before == overlay:
            self.kernel.stop_forwarding(conn_id)
        elif event.now == overlay and connection.switch.has_black_hole(overlay):
            self._tasks.start(self._carry(conn_id, connection))

    def _fail(self, conn_id: int, reason: str) -> None:
        asyncio.get_running_loop().call_soon(self._on_failed, conn_id, reason)

    def _paths(self, overlay: str) -> VxlanPaths | SleevePaths:
        return self.sleeve if overlay == SLEEVE else self.vxlan
