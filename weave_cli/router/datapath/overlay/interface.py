"""What all overlays have in common, and which ones two peers can use.

A connection tries every overlay that both ends know; each proves by itself that it works and reports that as
events. No I/O: the runtime does what the events ask for.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from weave_cli.base.names import PeerName

#: All overlay names that we may have in common with a peer, best first. Both ends use this order, so that
#: indexes in control messages agree; the names that Go routers know are in their order.
OVERLAY_ORDER: Final = ("vxlan", "wireguard", "fastdp", "sleeve")


def negotiate(ours: Iterable[str], theirs: Iterable[str]) -> tuple[str, ...]:
    """The overlays that both announce, best first; positions are the indexes in control messages."""
    known, offered = set(ours), set(theirs)
    return tuple(name for name in OVERLAY_ORDER if name in known and name in offered)


@dataclass(frozen=True, slots=True, kw_only=True)
class Neighbour:
    """The other end of a connection as an overlay needs to know it.

    `uid` is the connection UID, `address` the IP address of the TCP connection's other end, `udp_port`
    where its overlay listens.
    """

    conn_id: int
    uid: int
    name: PeerName
    nickname: str
    address: str
    udp_port: int


class VxlanMode(IntEnum):
    """What the kernel's VXLAN device carries to a neighbour; the sleeve process carries the rest.

    UNICAST is for a neighbour that passes our broadcasts on to others. Only sleeve tells it whose they are,
    so broadcasts go there by sleeve, and so do frames for unknown addresses.
    """

    NOTHING = 0
    UNICAST = 1
    EVERYTHING = 2


@dataclass(frozen=True, slots=True)
class Established:
    """Frames get through in both directions; reported again after Held and BlackHole."""


@dataclass(frozen=True, slots=True)
class Held:
    """Frames do not get through now; the overlay keeps trying. The reason is for operators."""

    reason: str


@dataclass(frozen=True, slots=True)
class BlackHole:
    """A path MTU black hole: large frames are lost silently. Established is reported when that is over."""

    reason: str


@dataclass(frozen=True, slots=True)
class Failed:
    """The overlay does not work, for good. The reason is for operators."""

    reason: str


@dataclass(frozen=True, slots=True)
class ControlReady:
    """A control message to send over TCP, with this sub tag and body."""

    sub_tag: int
    body: bytes


@dataclass(frozen=True, slots=True)
class PathMtuChanged:
    """The path carries less than the overlay's MTU, or all of it again; `text` is for the log."""

    text: str
    has_lower_mtu: bool


@dataclass(frozen=True, slots=True)
class IntervalChanged:
    """Both ends send heartbeats this many times less often from now on than they do at first."""

    factor: float
