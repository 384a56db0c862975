"""The data path's state for one connection: the neighbour's overlay endpoints, and the key exchange."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from weave_cli.base.clock import read_steady
from weave_cli.base.host_port import split_host_port
from weave_cli.base.peer_names import format_peer_name
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.net.overlays import TunnelPeer
from weave_cli.router.datapath.control_messages import ControlCodec
from weave_cli.router.datapath.overlay.interface import (
    SLEEVE,
    VXLAN,
    WIREGUARD,
    ControlReady,
    Neighbour,
    negotiate,
    remote_port,
)
from weave_cli.router.datapath.overlay.switch import OverlaySwitch
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.reasons import Obstacle, find_obstacle
from weave_cli.router.datapath.vxlan.wireguard import (
    SUB_TAG_KEY,
    KeyOffer,
    decode_offer,
    derive_preshared_key,
    encode_offer,
    tunnel_address,
)
from weave_cli.router_api.report.mesh import FallbackCode, OverlayFallback

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features


class Connection:
    """The overlay endpoints and state of one connection.

    `neighbour` is used in logs and status; `vxlan_end` and `sleeve_end` are where each overlay sends.
    `kernel_overlay` is `vxlan` or `wireguard`. With a `tunnel`, `vxlan_end` is an address inside it.
    """

    def __init__(
        self,
        settings: DataPathSettings,
        features: Features,
        *,
        conn_id: int,
        uid: int,
        remote_ip: str,
        dialled: str | None,
        session_key: bytes | None,
        overlays: Sequence[str],
    ) -> None:
        """Set up the data path's state for a connection to a neighbour.

        `dialled`: the host:port that we connected to; None if inbound. `overlays`: those that we offer.
        """
        text = "" if dialled is None else split_host_port(dialled)[1]
        dialled_port = int(text) if text.isdigit() else None
        end = Neighbour(
            conn_id=conn_id,
            uid=uid,
            name=features.name,
            nickname=features.nickname,
            address=remote_ip,
            udp_port=remote_port(features.extra, dialled_port=dialled_port, own_port=settings.vxlan_port),
        )
        self.id = conn_id
        self.features = features.extra
        self.neighbour = self.vxlan_end = end
        self.sleeve_end = replace(end, udp_port=dialled_port or settings.mesh_port)
        self.tunnel = None if session_key is None else settings.tunnel
        self.kernel_overlay = VXLAN if self.tunnel is None else WIREGUARD
        if self.tunnel is not None:
            self.vxlan_end = replace(end, address=tunnel_address(end.name))
            # Both hosts have VXLAN and WireGuard on the same two ports, in either order.
            self.neighbour = replace(end, udp_port=settings.vxlan_port + self.tunnel.udp_port - end.udp_port)
        self.label = f"{format_peer_name(end.name)}({end.nickname})"
        self.session_key = session_key
        self.is_initiator = dialled is not None
        # A peer that announces no overlays supports only sleeve.
        self.offered = (SLEEVE,) if features.overlays is None else features.overlays
        self.common = negotiate(overlays, self.offered)
        self.controls = ControlCodec(self.common, is_compatible=features.overlays is None)
        self.switch = OverlaySwitch((), {})
        #: The code of the switch's latest reason for not using `kernel_overlay`.
        self.fallback_code = FallbackCode.OTHER
        self.is_established = self.has_our_key = False
        self.has_ended = False
        #: Adds the neighbour's first forwarding entry to the kernel.
        self.start: asyncio.Task[None] | None = None
        #: When the connection started, or last changed its overlay.
        self.changed_at = read_steady()

    def find_obstacle(self, own_port: int) -> Obstacle | None:
        """Why the neighbour's offer rules out the kernel overlay; None if it does not."""
        is_sealed = self.session_key is not None
        return find_obstacle(
            self.vxlan_end, self.offered, own_port=own_port, is_sealed=is_sealed, overlay=self.kernel_overlay
        )

    def choose_overlays(self, obstacle: Obstacle | None) -> Sequence[str]:
        """Set up the switch, and return the overlays that it tries. An obstacle rules out the kernel's."""
        obstacles = {}
        if obstacle is not None:
            obstacles[self.kernel_overlay], self.fallback_code = obstacle
        usable = {self.kernel_overlay, SLEEVE} - obstacles.keys()
        tried = [name for name in self.common if name in usable]
        self.switch = OverlaySwitch(tried, obstacles)
        return tried

    def fallback(self) -> OverlayFallback | None:
        overlay = self.kernel_overlay
        code = self.fallback_code
        if not (reason := self.switch.fallback_reasons().get(overlay)):
            return None
        fallback: OverlayFallback = {"Overlay": overlay, "Reason": reason, "Code": code}
        if code is FallbackCode.NO_HEARTBEATS:
            fallback["Port"] = self.neighbour.udp_port
        return fallback

    def set_fallback_code(self, code: FallbackCode) -> None:
        """Record why the kernel overlay is not used.

        As in the overlay switch, the reason for a permanent failure is not overwritten.
        """
        if self.switch.is_tried(self.kernel_overlay):
            self.fallback_code = code


class TunnelKeys:
    """Exchanges WireGuard public keys over connections that were authenticated with the password.

    `tunnel` is our device for new connections. If it is None, `obstacle` says why.
    """

    def __init__(
        self, settings: DataPathSettings, kernel: VxlanFdb, send: Callable[[int, str, ControlReady], None]
    ) -> None:
        """Create the key exchange, initially without a tunnel.

        `send(conn_id, overlay, message)` sends a control message.
        """
        self._settings = settings
        self._kernel = kernel
        self._send = send
        self.tunnel: Tunnel | None = None
        self.obstacle: Obstacle | None = None

    def find_obstacle(self, connection: Connection, connections: Iterable[Connection]) -> Obstacle | None:
        """Why the neighbour cannot be reached through the tunnel; None if it can, or needs no tunnel."""
        if connection.tunnel is None:
            return None
        if "%" in connection.neighbour.address:
            return Obstacle("it cannot use link-local addresses")
        if self.obstacle is not None:
            return self.obstacle
        vxlan_end = connection.vxlan_end
        others = {other.vxlan_end.address: other.neighbour.name for other in connections}
        others[tunnel_address(self._settings.name)] = self._settings.name
        if others.get(vxlan_end.address, vxlan_end.name) != vxlan_end.name:
            return Obstacle(
                f"{format_peer_name(others[vxlan_end.address])} has the same address in the tunnel"
            )
        return None

    def offer(self, connection: Connection) -> None:
        """Send our public key to the neighbour."""
        own = self.tunnel
        settings = self._settings.tunnel
        if own is not None and settings is not None:
            connection.has_our_key = True
            body = encode_offer(KeyOffer(settings.udp_port, own.public_key))
            self._send(connection.id, WIREGUARD, ControlReady(SUB_TAG_KEY, body))

    async def admit(self, connection: Connection, body: bytes) -> None:
        """Add the neighbour's public key to the WireGuard device.

        The accepting end sends its own key only after this, so that it is ready for the other's handshake.
        """
        offer = decode_offer(body)
        if offer is None or connection.session_key is None or not connection.switch.is_tried(WIREGUARD):
            return
        peer = TunnelPeer(
            public_key=offer.public_key,
            preshared_key=derive_preshared_key(connection.session_key),
            endpoint=(connection.neighbour.address, offer.udp_port),
        )
        await self._kernel.admit(connection.id, peer)
        if not connection.has_our_key:
            self.offer(connection)
