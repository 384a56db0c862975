"""Exchanges the public keys of WireGuard devices, over connections that have proved the password."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from weave_cli.contracts.overlays import TunnelPeer
from weave_cli.host.wireguard import Tunnel
from weave_cli.names import format_peer_name
from weave_cli.router.dataplane.connection import Connection
from weave_cli.router.dataplane.settings import DataPlaneSettings
from weave_cli.router.dataplane.vxlan_fdb import VxlanFdb
from weave_cli.router.overlay.interface import ControlReady, Neighbour
from weave_cli.router.overlay.wireguard import (
    SUB_TAG_KEY,
    WIREGUARD,
    KeyOffer,
    decode_offer,
    derive_preshared_key,
    encode_offer,
    tunnel_address,
)


class TunnelKeys:
    """`tunnel` is the WireGuard device for connections from now on; `problem` is why there is none."""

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
