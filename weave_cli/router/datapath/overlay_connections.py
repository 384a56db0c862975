"""The overlays of each connection: which are tried, which works, and which one carries frames.

VXLAN carries what it can in the kernel; the sleeve process carries the rest, through the TAP device.
Connections are identified by the mesh's connection numbers. Results are reported through callbacks, never
from within a call.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.network import HostNetwork
from weave_cli.router.datapath.connection import Connection, TunnelKeys
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import (
    BlackHole,
    ControlReady,
    Established,
    Failed,
    Held,
    IntervalChanged,
    PathMtuChanged,
    VxlanMode,
)
from weave_cli.router.datapath.overlay.switch import BestChanged, NoneWorks, OverlaySwitch, SwitchEvent
from weave_cli.router.datapath.settings import DataPlaneSettings
from weave_cli.router.datapath.sleeve.connection import SLEEVE, SleeveConnection
from weave_cli.router.datapath.sleeve.paths import BroadcastRoutes, SleevePaths
from weave_cli.router.datapath.vxlan.connection import VXLAN
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.paths import VxlanPaths
from weave_cli.router.datapath.vxlan.requirements import find_obstacle
from weave_cli.router.datapath.vxlan.wireguard import SUB_TAG_KEY, WIREGUARD

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features

log = logging.getLogger(__name__)


_SWITCHED_OFF: Final = "switched off on this host, by WEAVE_NO_FASTDP"


class OverlayConnections:
    """All connections; `vxlan`, `sleeve` and `kernel` do what is decided here."""

    def __init__(
        self, settings: DataPlaneSettings, *, rng: random.Random, mtu: Callable[[], int], tasks: Tasks
    ) -> None:
        """mtu: returns that of bridge and containers, once the host's network is made."""
        self.overlays: tuple[str, ...] = (VXLAN, SLEEVE) if settings.wants_vxlan else (SLEEVE,)
        latency = Latency()
        self.vxlan = VxlanPaths(settings.name, rng=rng, act=self._act_in_kernel, latency=latency)
        self.vxlan.uses_ipv6 = settings.uses_ipv6
        self.sleeve = SleevePaths(
            settings.name,
            udp_port=settings.mesh_port,
            host=settings.host,
            trusted_subnets=settings.clear_sources,
            act=lambda conn_id, event: self._act(conn_id, SLEEVE, event),
            latency=latency,
        )
        self.kernel = VxlanFdb(
            linger_s=settings.linger_s,
            may_inherit=settings.may_be_carried,
            tell=self.sleeve.set_vxlan_mode,
        )
        #: A change of the host's devices that new connections wait for.
        self.preparation: asyncio.Task[None] | None = None
        self._settings = settings
        self._mtu = mtu
        self._tasks = tasks
        self._connections: dict[int, Connection] = {}
        self._leading: frozenset[PeerName] = frozenset()
        self._keys = TunnelKeys(settings, self.kernel, self._act)
        self._on_established: Callable[[int], None] = lambda conn_id: None
        self._on_failed: Callable[[int, str], None] = lambda conn_id, reason: None
        self._send_control: Callable[[int, int, bytes], None] = lambda conn_id, tag, payload: None

    def report_to(
        self,
        *,
        on_established: Callable[[int], None],
        on_failed: Callable[[int, str], None],
        send_control: Callable[[int, int, bytes], None],
    ) -> None:
        """Callbacks: frames get through; no overlay works, so close the connection; send this tag and
        payload.
        """
        self._on_established = on_established
        self._on_failed = on_failed
        self._send_control = send_control

    def use_tunnel(self, tunnel: Tunnel | None, problem: str) -> None:
        """The WireGuard device for connections from now on, or why there is none."""
        self._keys.tunnel, self._keys.problem = tunnel, problem
        if tunnel is not None:
            self.overlays = (VXLAN, WIREGUARD, SLEEVE)

    async def resume(self, network: HostNetwork) -> None:
        """The devices are new, so entries and sockets of the old ones are gone."""
        self._keys.tunnel = network.tunnel
        self.vxlan.set_mtu(network.mtu)
        await self.kernel.resume(
            has_tunnel=network.tunnel is not None, has_vxlan6=network.vxlan6_index is not None
        )
        self.vxlan.open()
        for conn_id, connection in self._connections.items():
            if connection.has_our_key:  # a device that was made anew has another one
                self._keys.offer(conn_id, connection)
        await self.sleeve.resume(network.mtu, has_tap=network.tap_index is not None)

    def clear(self) -> None:
        """Forget all connections: what is reported of them from now on changes nothing."""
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
        """A connection was introduced: start its overlays. `address` is host:port as dialled.

        session_key encrypts frames; None means that they travel in clear.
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
        vxlan_end, kernel_overlay, common = connection.vxlan_end, connection.kernel_overlay, connection.common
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
        obstacles = {} if obstacle is None else {kernel_overlay: obstacle}
        tried = tuple(name for name in common if name in (kernel_overlay, SLEEVE) and name not in obstacles)
        connection.switch = OverlaySwitch(tried, obstacles)
        self._connections[conn_id] = connection
        if tried:
            connection.start = self._tasks.begin(self._start(conn_id, connection))
        elif common:
            self._fail(conn_id, f"no working forwarders to {connection.who}: {kernel_overlay}: {obstacle}")
        else:
            theirs, ours = " ".join(connection.offered) or "none", " ".join(self.overlays)
            self._fail(conn_id, f"no overlays in common with peer (it offers {theirs}, we offer {ours})")

    def receive_control(self, conn_id: int, tag: int, payload: bytes) -> None:
        """A message with tag 1, 2, 3 or 7; ignored if its connection has ended.

        Raises RemoteProtocolError if the peer must not send it on this connection.
        """
        connection = self._connections.get(conn_id)
        if connection is None:
            return
        name, sub_tag, body = connection.controls.decode(tag, payload)
        if name == WIREGUARD and sub_tag == SUB_TAG_KEY:
            self._tasks.begin(self._admit(conn_id, connection, body))
        else:
            self._paths(name).receive_control(conn_id, sub_tag, body)

    def end_connection(self, conn_id: int) -> None:
        """The connection is over; working paths are used for a while longer. Unknown ones are ignored."""
        if self._connections.pop(conn_id, None) is None:
            return
        lingers = self.vxlan.is_working(conn_id)
        self.vxlan.release(conn_id)
        self.sleeve.release(conn_id)
        self.kernel.end(conn_id, lingers=lingers)

    def expel_host(self, ip: str) -> None:
        """The host at that IP address does not have our password, or is not wanted any more: it loses what
        earlier connections left to it.
        """
        self.kernel.expel(ip)

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: BroadcastRoutes) -> None:
        """New routes: next hops to every peer, and who gets the broadcasts of each peer.

        A neighbour that is the next hop to others passes our broadcasts on to them.
        """
        hops = {name: hop for name, hop in unicast.items() if hop != UNKNOWN_PEER}
        self.sleeve.set_routes(hops, broadcast)
        indirect = frozenset(name for name, hop in hops.items() if hop != name)
        self.kernel.set_indirect(indirect)
        self._leading = frozenset(hops[name] for name in indirect)
        self.vxlan.set_relays(self._leading)
        self._choose_relays()

    def attributes(self, conn_id: int) -> dict[str, str | int | bool]:
        """For status pages: the overlay that carries frames, its MTU, and why no better one does.

        If none does: what sleeve waits for, as it takes a minute to give up.
        """
        connection = self._connections.get(conn_id)
        if connection is None:
            return {}
        best = connection.switch.best
        own = self._paths(best).attributes(conn_id) if best is not None else {}
        waited = self.sleeve.waits_for(conn_id) if best is None else ""
        return {**own, **({SLEEVE: waited} if waited else {}), **connection.switch.why_not_better()}

    def seconds_unchanged(self, conn_id: int) -> int:
        """For how long the connection has had its overlay, or none."""
        connection = self._connections.get(conn_id)
        return 0 if connection is None else int(time.monotonic() - connection.changed_at)

    def diagnostics(self) -> dict[str, Any]:
        """By overlay, for experts: what the kernel carries to whom. Empty for sleeve, as in Go routers."""
        modes = self.kernel.modes()
        vxlan_mode = [
            {
                "Name": format_peer_name(one.neighbour.name),
                "Address": one.neighbour.address,
                "Carries": modes.get(conn_id, VxlanMode.NOTHING).name.lower(),
            }
            for conn_id, one in self._connections.items()
        ]
        return {VXLAN: {"Port": self._settings.vxlan_port, "Carriage": vxlan_mode}, SLEEVE: None}

    def _choose_relays(self) -> None:
        """Where sleeve does not work the kernel floods nevertheless: better to reach one host than none."""
        self.kernel.set_relays(
            frozenset(
                one.neighbour.name
                for one in self._connections.values()
                if one.neighbour.name in self._leading and one.switch.works(SLEEVE)
            )
        )

    def _find_obstacle(self, connection: Connection) -> str | None:
        """Why the kernel cannot carry its frames; None if it may."""
        if VXLAN not in self.overlays:
            return _SWITCHED_OFF
        end = connection.vxlan_end
        if connection.tunnel and "%" in connection.neighbour.address:
            return "it cannot use link-local addresses"
        if connection.tunnel and (obstacle := self._keys.find_obstacle(end, self._connections.values())):
            return obstacle
        return find_obstacle(
            replace(end, address=connection.neighbour.address),
            connection.offered,
            own_port=self._settings.vxlan_port,
            is_sealed=connection.session_key is not None,
            overlay=connection.kernel_overlay,
        )

    def _connect_vxlan(self, connection: Connection) -> str | None:
        """Returns the reason if it cannot be tried."""
        try:
            self.vxlan.connect(connection, self._mtu())
        except HostError as error:
            return error.message
        return None

    async def _start(self, conn_id: int, connection: Connection) -> None:
        """Without a forwarding entry, heartbeats would be flooded to all neighbours."""
        self.sleeve.start(conn_id)
        if self.preparation is not None and not self.preparation.done():
            await asyncio.wait((self.preparation,))
            if self._connections.get(conn_id) is not connection:
                return
        try:
            await self.kernel.begin(connection.vxlan_end)
        except (HostError, OSError) as error:
            overlay = connection.kernel_overlay
            self._follow(conn_id, connection, connection.switch.failed(overlay, str(error)))
            return
        if connection.is_initiator and connection.switch.is_tried(WIREGUARD):
            self._keys.offer(conn_id, connection)
        self.vxlan.start(conn_id)

    async def _admit(self, conn_id: int, connection: Connection, key_offer: bytes) -> None:
        """The neighbour's key may arrive while our devices are still being prepared."""
        if connection.start is not None and not connection.start.done():
            await asyncio.wait((connection.start,))
        await self._keys.admit(conn_id, connection, key_offer)

    def _act_in_kernel(self, conn_id: int, event: Any) -> None:
        if connection := self._connections.get(conn_id):
            self._act(conn_id, connection.kernel_overlay, event)

    def _act(self, conn_id: int, overlay: str, event: Any) -> None:
        """Do what an event of an overlay asks for."""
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
            case IntervalChanged(factor=factor):
                self.sleeve.drive(conn_id, lambda sleeve, now: sleeve.slow_down(factor, now))
            case Established() if overlay != SLEEVE:
                self._tasks.begin(self._carry(conn_id, connection))
            case Established():
                self._follow(conn_id, connection, switch.established(overlay))
                self._choose_relays()
            case BlackHole(reason=reason):
                self.sleeve.drive(conn_id, SleeveConnection.verify)
                self._follow(conn_id, connection, switch.found_black_hole(overlay, reason))
            case Held(reason=reason):
                self.kernel.hold(conn_id)
                self._follow(conn_id, connection, switch.held(overlay, reason))
            case Failed(reason=reason):
                self._follow(conn_id, connection, switch.failed(overlay, reason))
                self._choose_relays()

    async def _carry(self, conn_id: int, connection: Connection) -> None:
        """The path works: add it to the kernel's entries, then report it."""
        overlay = connection.kernel_overlay
        try:
            await self.kernel.carry(conn_id)
        except (HostError, OSError) as error:
            self.kernel.hold(conn_id)
            self._follow(conn_id, connection, connection.switch.failed(overlay, str(error)))
            return
        if self.vxlan.carries_large_frames(conn_id):
            had_black_hole = connection.switch.has_black_hole(overlay)
            self._follow(conn_id, connection, connection.switch.established(overlay))
            if had_black_hole:
                self.sleeve.drive(conn_id, SleeveConnection.measure)

    def _follow(self, conn_id: int, connection: Connection, event: SwitchEvent | None) -> None:
        """Apply a decision of the switch, unless the connection ended meanwhile."""
        if event is None or self._connections.get(conn_id) is not connection:
            return
        if isinstance(event, BestChanged):
            self._follow_best(conn_id, connection, event)
        match event:
            case NoneWorks(reason=reason):
                self._fail(conn_id, f"no working forwarders to {connection.who}: {reason}")
            case BestChanged() if not connection.is_established:
                connection.changed_at = time.monotonic()
                connection.is_established = True
                self._on_established(conn_id)
            case BestChanged(before=before, now=now):
                connection.changed_at = time.monotonic()
                reasons = connection.switch.why_not_better().items()
                why = "".join(f"; {name}: {reason}" for name, reason in reasons)
                log.info("%s: overlay %s after %s%s", connection.who, now or "none", before or "none", why)

    def _follow_best(self, conn_id: int, connection: Connection, event: BestChanged) -> None:
        """A path with a black hole for large frames is used only if no other works."""
        overlay = connection.kernel_overlay
        if event.before == overlay:
            self.kernel.hold(conn_id)
        elif event.now == overlay and connection.switch.has_black_hole(overlay):
            self._tasks.begin(self._carry(conn_id, connection))

    def _fail(self, conn_id: int, reason: str) -> None:
        asyncio.get_running_loop().call_soon(self._on_failed, conn_id, reason)

    def _paths(self, overlay: str) -> VxlanPaths | SleevePaths:
        return self.sleeve if overlay == SLEEVE else self.vxlan
