"""What the data plane knows of a connection, and where the neighbour's end of each overlay is."""

from __future__ import annotations

import time
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from weave_cli.host.wireguard import TunnelSettings
from weave_cli.names import format_peer_name
from weave_cli.router.dataplane.settings import DataPlaneSettings
from weave_cli.router.overlay.control_messages import ControlCodec
from weave_cli.router.overlay.interface import Neighbour
from weave_cli.router.overlay.switch import OverlaySwitch
from weave_cli.router.overlay.vxlan import VXLAN
from weave_cli.router.overlay.vxlan_requirements import remote_port
from weave_cli.router.overlay.wireguard import WIREGUARD, tunnel_address

if TYPE_CHECKING:
    from weave_cli.router.wire.intro import Features


@dataclass(slots=True)
class Connection:
    """State of a connection.

    `kernel_overlay` is the one that the kernel may carry, `vxlan_end` where VXLAN sends.
    """

    neighbour: Neighbour
    vxlan_end: Neighbour
    kernel_overlay: str
    session_key: bytes | None = field(repr=False)
    is_initiator: bool
    switch: OverlaySwitch
    controls: ControlCodec
    is_established: bool = False
    has_our_key: bool = False
    changed_at: float = field(default_factory=time.monotonic)
    """When it began, or last changed its overlay."""

    @property
    def who(self) -> str:
        return f"{format_peer_name(self.neighbour.name)}({self.neighbour.nickname})"


@dataclass(frozen=True, slots=True, kw_only=True)
class Ends:
    """The same neighbour at the host's address, for logs and status, and where VXLAN and sleeve send.

    vxlan_end: in the tunnel, if there is one. tunnel: our WireGuard vxlan_end, if VXLAN passes through it.
    """

    neighbour: Neighbour
    vxlan_end: Neighbour
    sleeve: Neighbour
    kernel_overlay: str
    tunnel: TunnelSettings | None


def find_ends(
    settings: DataPlaneSettings,
    features: Features,
    *,
    conn_id: int,
    connection_uid: int,
    remote_ip: str,
    dialled: str | None,
    is_encrypted: bool,
) -> Ends:
    """dialled: the host:port that we connected to, None if the neighbour connected to us."""
    text = "" if dialled is None else dialled.rpartition(":")[2]
    dialled_port = int(text) if text.isdigit() else None
    own_port = settings.vxlan_port
    neighbour = Neighbour(
        conn_id=conn_id,
        uid=connection_uid,
        name=features.name,
        nickname=features.nickname,
        address=remote_ip,
        udp_port=remote_port(features.extra, dialled_port=dialled_port, own_port=own_port),
    )
    vxlan_end, kernel_overlay = neighbour, VXLAN
    tunnel = settings.tunnel if is_encrypted else None
    if tunnel is not None:
        vxlan_end, kernel_overlay = replace(neighbour, address=tunnel_address(features.name)), WIREGUARD
        # both hosts have VXLAN and WireGuard on the same two ports, in either order
        neighbour = replace(neighbour, udp_port=own_port + tunnel.udp_port - neighbour.udp_port)
    return Ends(
        neighbour=neighbour,
        vxlan_end=vxlan_end,
        sleeve=replace(neighbour, udp_port=dialled_port or settings.mesh_port),
        kernel_overlay=kernel_overlay,
        tunnel=tunnel,
    )
