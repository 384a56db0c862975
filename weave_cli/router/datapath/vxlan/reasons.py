"""Explains to operators why VXLAN is not used on a connection, or is degraded. No I/O.

These texts appear in the router's report, but only for display: programs read a FallbackCode.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router.datapath.overlay.interface import VXLAN, WIREGUARD, Neighbour
from weave_cli.router_api.report.mesh import FallbackCode


class Obstacle(NamedTuple):
    """Why a kernel overlay is not tried: a text for operators, and a code for programs."""

    text: str
    code: FallbackCode = FallbackCode.OTHER


def find_obstacle(
    neighbour: Neighbour, offered: Sequence[str], *, own_port: int, is_sealed: bool, overlay: str = VXLAN
) -> Obstacle | None:
    """Why this overlay cannot be used on this connection; None if it can."""
    if overlay not in offered:
        return Obstacle("the peer does not offer it", FallbackCode.NOT_OFFERED)
    if is_sealed and overlay == VXLAN:
        return Obstacle("it does not encrypt", FallbackCode.NOT_ENCRYPTED)
    # In the tunnel, the port depends on whether a host has trusted subnets; each host redirects the other.
    if abs(neighbour.udp_port - own_port) > (overlay == WIREGUARD):
        # The kernel sends to learned addresses with the device's own port.
        return Obstacle(
            f"{neighbour.nickname} uses UDP port {neighbour.udp_port} for it, we use {own_port}: "
            "all hosts need the same --port",
            FallbackCode.PORT_MISMATCH,
        )
    return None


def describe_silence(neighbour: Neighbour, *, silence_s: float, heard_ago_s: float, error: str | None) -> str:
    """Why a path is held: the direction in which heartbeats are lost, and what to check.

    `silence_s` is the time since both directions worked, `heard_ago_s` the age of the neighbour's last
    heartbeat (infinite if there was none), and `error` the last network error for one of ours.
    """
    return describe_loss(neighbour, silence_s, error, is_outbound=is_heard(silence_s, heard_ago_s))


def is_heard(silence_s: float, heard_ago_s: float) -> bool:
    """Whether the neighbour's heartbeats kept arriving while ours were not acknowledged."""
    return heard_ago_s < max(silence_s - 4, silence_s / 2)


def describe_stall(neighbour: Neighbour) -> str:
    return f"the TCP connection to {neighbour.label} has stalled, so no heartbeats are acknowledged"


def describe_loss(
    neighbour: Neighbour, silence_s: float, error: str | None = None, *, is_outbound: bool = False
) -> str:
    """Why a path is held, if the direction is known."""
    address = neighbour.address
    port = neighbour.udp_port
    silence_s = max(silence_s, 1)  # not "for 0 s"
    detail = f" ({address} answered: {error})" if error else ""
    if is_outbound:
        return (
            f"our heartbeats to UDP port {port} of {neighbour.label} did not arrive for {silence_s:.0f} s"
            f"{detail}: is the port blocked at {address}?"
        )
    return (
        f"no heartbeats through UDP port {port} from {neighbour.label} for {silence_s:.0f} s{detail}: "
        "is the port blocked?"
    )


def describe_black_hole(neighbour: Neighbour, mtu: int, *, is_outbound: bool) -> str:
    direction = "to" if is_outbound else "from"
    return (
        f"packets of our MTU {mtu} {direction} {neighbour.label} are silently dropped while small ones "
        "arrive: find what drops them, or set WEAVE_MTU lower on all hosts"
    )


def describe_mismatch(neighbour: Neighbour, mtu: int, peer_mtu: int) -> str:
    larger = "this host" if mtu > peer_mtu else neighbour.label
    return f"our MTU is {mtu}, but that of {neighbour.label} is {peer_mtu}: set WEAVE_MTU lower on {larger}"


def describe_path_mtu(neighbour: Neighbour, mtu: int, path_mtu: int | None, *, is_lower: bool) -> str:
    """The log line for a change of the path MTU. `path_mtu` is None if the kernel does not know it."""
    if not is_lower:
        return f"the path to {neighbour.label} carries our MTU {mtu}"
    if mtu == MIN_IPV6_MTU:
        advice = "TCP adapts, and other large packets are fragmented or refused"
    elif path_mtu is not None:
        advice = f"if the hosts do not lower it by themselves, set WEAVE_MTU={path_mtu} on all of them"
    else:
        advice = "set WEAVE_MTU lower on all hosts, or large packets may be lost"
    return f"the path MTU to {neighbour.label} is lower than our MTU {mtu}: {advice}"
