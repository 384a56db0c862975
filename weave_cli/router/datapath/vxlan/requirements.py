"""Whether two peers can use VXLAN, as overlay `vxlan` or `wireguard`, and on which port."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from weave_cli.router.datapath.overlay.interface import Neighbour
from weave_cli.router.datapath.vxlan.connection import VXLAN
from weave_cli.router.datapath.vxlan.wireguard import WIREGUARD

#: Feature with the UDP port of our VXLAN device.
PORT_FEATURE: Final = "VxlanPort"


def remote_port(features: Mapping[str, str], *, dialled_port: int | None, own_port: int) -> int:
    """The UDP port of a neighbour's VXLAN device.

    It is the announced one; without it, one above the TCP port that we dialled; for connections that we
    accepted, the same as ours.
    """
    announced = features.get(PORT_FEATURE, "")
    if announced.isascii() and announced.isdigit() and 0 < int(announced) < 65536:
        return int(announced)
    return dialled_port + 1 if dialled_port is not None else own_port


def find_obstacle(
    neighbour: Neighbour, offered: Sequence[str], *, own_port: int, is_sealed: bool, overlay: str = VXLAN
) -> str | None:
    """Why this overlay cannot be used on this connection; None if it can."""
    if overlay not in offered:
        return "the peer does not offer it"
    if is_sealed and overlay == VXLAN:
        return "it does not encrypt"
    # In the tunnel the port depends on whether a host has trusted subnets; each redirects the other one.
    if abs(neighbour.udp_port - own_port) > (overlay == WIREGUARD):
        # The kernel sends to learned addresses with the device's own port.
        return (
            f"{neighbour.nickname} uses UDP port {neighbour.udp_port} for it, we use {own_port}: "
            "all hosts need the same --port"
        )
    return None
