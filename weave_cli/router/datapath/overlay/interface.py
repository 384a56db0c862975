"""The types that all overlays share, and their negotiation between two peers. No I/O.

A connection tries every overlay that both ends support. Each overlay tests its own path and reports events,
which the caller acts on.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from weave_cli.base.peer_names import PeerName

VXLAN: Final = "vxlan"
WIREGUARD: Final = "wireguard"
SLEEVE: Final = "sleeve"

#: All overlay names, best first. Both ends use this order, so that indexes in control messages agree. The
#: names that Go routers know are in the order that they use.
OVERLAY_ORDER: Final = (VXLAN, WIREGUARD, "fastdp", SLEEVE)

#: The feature that announces the UDP port of our VXLAN device.
PORT_FEATURE: Final = "VxlanPort"


def negotiate(ours: Iterable[str], theirs: Iterable[str]) -> tuple[str, ...]:
    """The overlays that both announce, best first; positions are the indexes in control messages."""
    known = set(ours)
    offered = set(theirs)
    return tuple(name for name in OVERLAY_ORDER if name in known and name in offered)


def remote_port(features: Mapping[str, str], *, dialled_port: int | None, own_port: int) -> int:
    """The UDP port of a neighbour's VXLAN device.

    If the neighbour announces none, it is the dialled TCP port plus one, or ours for an inbound connection.
    """
    announced = features.get(PORT_FEATURE, "")
    if announced.isascii() and announced.isdigit() and 0 < int(announced) < 65536:
        return int(announced)
    return dialled_port + 1 if dialled_port is not None else own_port


def choose_frame_key(session_key: bytes | None, *, we_trust: bool, peer_trusts: bool) -> bytes | None:
    """The key for a connection's frames; None if each end has the other in `--trusted-subnets`.

    Messages between routers are always encrypted when there is a password.
    """
    return None if we_trust and peer_trusts else session_key


@dataclass(frozen=True, slots=True, kw_only=True)
class Neighbour:
    """The remote end of a connection, as an overlay sees it.

    `uid` is the connection UID, `address` the remote IP address of the TCP connection, and `udp_port` the
    port on which the neighbour's overlay listens.
    """

    conn_id: int
    uid: int
    name: PeerName
    nickname: str
    address: str
    udp_port: int

    @property
    def label(self) -> str:
        """How messages refer to the neighbour."""
        return self.nickname or self.address


class VxlanMode(IntEnum):
    """What the kernel's VXLAN device carries to a neighbour; the forwarder carries the rest.

    UNICAST is for a neighbour that relays our broadcasts. Only sleeve identifies their source peer, so
    broadcasts and frames for unknown addresses go to that neighbour by sleeve.
    """

    NOTHING = 0
    UNICAST = 1
    EVERYTHING = 2


@dataclass(frozen=True, slots=True)
class Established:
    """Frames get through in both directions; reported again after Held and BlackHole."""


@dataclass(frozen=True, slots=True)
class Held:
    """The path is suspended: frames do not get through, but the overlay keeps trying."""

    reason: str
    is_stalled: bool = False
    """Whether the TCP connection, which carries the acknowledgements, is the cause instead of the path."""


@dataclass(frozen=True, slots=True)
class BlackHole:
    """A path MTU black hole: large frames are silently dropped. Established is reported when it ends."""

    reason: str


@dataclass(frozen=True, slots=True)
class Failed:
    """The overlay has failed permanently on this connection."""

    reason: str
    ends_connection: bool = False
    """Whether to close the connection even if another overlay works."""


@dataclass(frozen=True, slots=True)
class ControlReady:
    """A control message to send over TCP, with this sub tag and body."""

    sub_tag: int
    body: bytes


@dataclass(frozen=True, slots=True)
class PathMtuChanged:
    """The path MTU fell below the overlay's MTU, or recovered. `text` is for the log."""

    text: str
    has_lower_mtu: bool


@dataclass(frozen=True, slots=True)
class IntervalChanged:
    """The heartbeat interval of both ends is now `factor` times the initial one."""

    factor: float
