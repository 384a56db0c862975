"""What the data plane knows of a connection: the neighbour's end of each overlay, and its WireGuard key."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from weave_cli.base.names import format_peer_name
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.net.overlays import TunnelPeer
from weave_cli.router.datapath.control_messages import ControlCodec
from weave_cli.router.datapath.overlay.interface import ControlReady, Neighbour, negotiate
from weave_cli.router.datapath.overlay.switch import OverlaySwitch
from weave_cli.router.datapath.settings import DataPlaneSettings
from weave_cli.router.datapath.sleeve.connection import SLEEVE
from weave_cli.router.datapath.vxlan.connection import VXLAN
from weave_cli.router.datapath.vxlan.fdb import VxlanFdb
from weave_cli.router.datapath.vxlan.requirements import remote_port
from weave_cli.router.datapath.vxlan.wireguard import (
    SUB_TAG_KEY,
    WIREGUARD,
    KeyOffer,
    decode_offer,
    derive_preshared_key,
    encode_offer,
    tunnel_address,
)

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features


class Connection:
    """The same neighbour thrice: `neighbour` for logs and status, and where VXLAN and sleeve send.

    `kernel_overlay` is the one that the kernel may carry. With `tunnel`, `vxlan_end` is inside that.
    """

    def __init__(
        self,
        settings: DataPlaneSettings,
        features: Features,
        *,
        conn_id: int,
        uid: int,
        remote_ip: str,
        dialled: str | None,
        session_key: bytes | None,
        overlays: Sequence[str],
    ) -> None:
        """dialled: the host:port that we connected to, None if the neighbour did. overlays: ours."""
        text = "" if dialled is None else dialled.rpartition(":")[2]
        dialled_port = int(text) if text.isdigit() else None
        end = Neighbour(
            conn_id=conn_id,
            uid=uid,
            name=features.name,
            nickname=features.nickname,
            address=remote_ip,
            udp_port=remote_port(features.extra, dialled_port=dialled_port, own_port=settings.vxlan_port),
        )
        self.neighbour = self.vxlan_end = end
        self.sleeve_end = replace(end, udp_port=dialled_port or settings.mesh_port)
        self.tunnel = None if session_key is None else settings.tunnel
        self.kernel_overlay = VXLAN if self.tunnel is None else WIREGUARD
        if self.tunnel is not None:
            self.vxlan_end = replace(end, address=tunnel_address(end.name))
            # both hosts have VXLAN and WireGuard on the same two ports, in either order
            self.neighbour = replace(end, udp_port=settings.vxlan_port + self.tunnel.udp_port - end.udp_port)
        self.who = f"{format_peer_name(end.name)}({end.nickname})"
        self.session_key = session_key
        self.is_initiator = dialled is not None
        # a peer that announces nothing knows sleeve only
        self.offered = (SLEEVE,) if features.overlays is None else features.overlays
        self.common = negotiate(overlays, self.offered)
        self.controls = ControlCodec(self.common, is_compatible=features.overlays is None)
        self.switch = OverlaySwitch((), {})
        self.is_established = self.has_our_key = False
        #: Gives the kernel its first entry for the neighbour.
        self.start: asyncio.Task[None] | None = None
        #: When it began, or last changed its overlay.
        self.changed_at = time.monotonic()


class TunnelKeys:
    """Exchanges the public keys of WireGuard devices, over connections that have proved the password.

    `tunnel` is our device for connections from now on; `problem` is why there is none.
    """

    def __init__(
        self, settings: DataPlaneSettings, kernel: VxlanFdb, send: Callable[[int, str, ControlReady], None]
    ) -> None:
        """send: sends a control message of an overlay on a connection."""
        self._settings = settings
        self._kernel = kernel
        self._send = send
        self.tunnel: Tunnel | None = None
        self.problem = ""

    def find_obstacle(self, vxlan_end: Neighbour, connections: Iterable[Connection]) -> str | None:
        """Why a neighbour's VXLAN device cannot be reached through the tunnel; None if it can."""
        if self.problem:
            return self.problem
        others = {one.vxlan_end.address: one.neighbour.name for one in connections}
        others[tunnel_address(self._settings.name)] = self._settings.name
        if others.get(vxlan_end.address, vxlan_end.name) != vxlan_end.name:
            return f"{format_peer_name(others[vxlan_end.address])} has the same address in the tunnel"
        return None

    def offer(self, conn_id: int, connection: Connection) -> None:
        """Tell the neighbour our public key."""
        own, settings = self.tunnel, self._settings.tunnel
        if own is not None and settings is not None:
            connection.has_our_key = True
            body = encode_offer(KeyOffer(settings.udp_port, own.public_key))
            self._send(conn_id, WIREGUARD, ControlReady(SUB_TAG_KEY, body))

    async def admit(self, conn_id: int, connection: Connection, body: bytes) -> None:
        """The neighbour told its public key.

        The end that was dialled tells its own after that, so that it expects the handshake of the other one.
        """
        offer = decode_offer(body)
        if offer is None or connection.session_key is None or not connection.switch.is_tried(WIREGUARD):
            return
        peer = TunnelPeer(
            public_key=offer.public_key,
            preshared_key=derive_preshared_key(connection.session_key),
            endpoint=(connection.neighbour.address, offer.udp_port),
        )
        await self._kernel.admit(conn_id, peer)
        if not connection.has_our_key:
            self.offer(conn_id, connection)
