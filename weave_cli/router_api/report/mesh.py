"""The part of the router's report about the mesh: peers, connections, routes and members. No I/O."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final, NotRequired, TypedDict

from weave_cli.router_api.report.mtu import MtuReport
from weave_cli.router_api.report.outages import Outages
from weave_cli.router_api.report.shortcut import ShortcutReport

#: States of connections, in the order in which they are listed.
CONNECTION_STATES: Final = ("established", "pending", "retrying", "failed", "connecting", "waiting")

#: Overlays in which the kernel forwards frames; `wireguard` also encrypts them.
KERNEL_OVERLAYS: Final = ("vxlan", "wireguard")

#: Key in Attrs for the round-trip time in microseconds; Go routers do not report it.
ROUND_TRIP: Final = "rtt_us"


class PeerLabel(TypedDict):
    """A peer's name and nickname."""

    Name: str
    NickName: str


class PeerConnection(PeerLabel):
    """A connection as its owner describes it to the mesh."""

    Address: str
    Outbound: bool
    Established: bool


class Peer(PeerLabel):
    """A known peer, which may be this host."""

    UID: int
    ShortID: int
    Version: int
    Connections: list[PeerConnection] | None


class UnicastRoute(TypedDict):
    """The next hop towards a peer; `00:00:00:00:00:00` for this host."""

    Dest: str
    Via: str


class BroadcastRoute(TypedDict):
    """The neighbors to which we relay a peer's broadcasts."""

    Source: str
    Via: list[str] | None


class MeshUse(TypedDict):
    """The number of addresses in use in a mesh, and its `base.connection_failures.MergeObstacle`."""

    Addresses: int
    Obstacle: str


class Meshes(TypedDict):
    """Two meshes that have divided the range separately."""

    Ours: MeshUse
    Theirs: MeshUse
    IsOursSmaller: bool


class FailureFields(TypedDict):
    """The machine-readable form of a connection error. Read it through connections.py."""

    ErrorCode: NotRequired[str]
    """A `base.connection_failures.FailureCode`."""
    ClockSkew: NotRequired[int]
    """With the code `clock-skew`: the peer's clock minus ours, in seconds."""
    Meshes: NotRequired[Meshes]
    """With the code `seed-mismatch`."""


class FallbackCode(StrEnum):
    """Why a connection does not use a kernel overlay."""

    OTHER = "other"
    NOT_OFFERED = "not-offered"
    """The peer does not offer the overlay."""
    NOT_ENCRYPTED = "not-encrypted"
    """The connection needs encryption, which the overlay lacks."""
    NO_WIREGUARD = "no-wireguard"
    PORT_MISMATCH = "port-mismatch"
    BLACK_HOLE = "black-hole"
    """The path drops large packets."""
    NO_HEARTBEATS = "no-heartbeats"

    @classmethod
    def _missing_(cls, value: object) -> FallbackCode:
        """Map unknown codes, which a newer router may report, to OTHER."""
        return cls.OTHER


class OverlayFallback(TypedDict):
    """A kernel overlay that a connection does not use, and why."""

    Overlay: str
    Reason: str
    Code: str
    """A FallbackCode."""
    Port: NotRequired[int]
    """The UDP port that appears to be blocked."""


class LocalConnection(FailureFields):
    """One of our connections, or a target without a connection."""

    Address: str
    Outbound: bool
    State: str
    """`established` or `pending`; for targets `waiting`, `failed`, `connecting` or `retrying`."""
    Info: str
    """For display, in the Go router's format: overlay and peer, or the error and the next retry."""
    Attrs: dict[str, str | int | bool] | None
    """The overlay's attributes (name, mtu in bytes), and ROUND_TRIP."""
    Seconds: NotRequired[int]
    """How long it has had this overlay, no overlay, or no connection."""
    RetrySeconds: NotRequired[int]
    """Time until the next attempt to connect."""

    # Read these through connections.py. Targets have Error, connections the other keys.
    Error: NotRequired[str]
    """Why the last attempt failed; empty if none did."""
    Peer: NotRequired[PeerLabel]
    Encrypted: NotRequired[bool]
    Fallback: NotRequired[OverlayFallback]
    SleeveDown: NotRequired[bool]
    """Only the kernel overlay works, so the peer cannot relay."""
    UdpSource: NotRequired[str]
    """The second IP address from which the peer sends UDP, if only its sleeve is admitted from there."""
    HasLeft: NotRequired[bool]
    """The target's host has left the mesh with `weave reset`."""
    UsesOtherFamily: NotRequired[bool]
    """The target's host is connected, but at its address in the other IP family."""


class NatPeer(TypedDict):
    """A peer behind NAT, which may be this host. `Own` is empty with `--no-discovery`."""

    Name: str
    Public: list[str]
    Own: list[str]


class UnreachablePeer(PeerLabel, FailureFields):
    """A peer that owns addresses, but is not in the mesh."""

    Address: str
    """The last IP address of its host; empty if unknown."""
    Seconds: int
    """How long it has been unreachable."""
    Refusal: str
    """Why its connection was refused in the last few minutes; empty if it was not."""


class SilentPeer(PeerLabel):
    """A neighbor whose host stopped responding `Seconds` ago; its connection may still be open."""

    Address: str
    Seconds: int


class RefusedHost(FailureFields):
    """An IP address whose router was refused in the last few minutes."""

    Address: str
    Refusal: str
    Seconds: int
    """Time since its first attempt."""


class UnknownRouter(TypedDict):
    """An IP address that is not admitted, from which a router has recently tried to connect."""

    Address: str
    Seconds: int
    """Time since its first attempt."""


class MacHome(TypedDict):
    """A MAC address that the sleeve overlay has learned from a peer."""

    Mac: str
    Name: str
    NickName: str
    LastSeen: str


class NameConflict(PeerLabel):
    """The addresses of two hosts with the same peer name; the copy has to rejoin under a new name."""

    Original: str
    Copy: str


class Member(TypedDict):
    """A host of an encrypted mesh. `Name` is empty until it connects, `InvitedBy` if it had the password."""

    Key: str
    Name: str
    NickName: str
    Joined: int
    """When the host joined, as Unix time."""
    InvitedBy: str
    IsInMesh: bool


class Router(TypedDict):
    """The mesh part of a report."""

    Protocol: str
    ProtocolMinVersion: int
    ProtocolMaxVersion: int
    Encryption: bool
    OldPasswordUsers: NotRequired[list[PeerLabel]]
    """Neighbors that lack the new password; absent unless the router also accepts the old one."""
    Members: NotRequired[list[Member]]
    IsAdmitted: NotRequired[bool]
    """Whether this host is admitted; False if it knows that it was revoked.

    Like the list of members, it is absent without encryption.
    """
    PeerDiscovery: bool
    Name: str
    NickName: str
    Port: int
    MissingAddress: NotRequired[str]
    """The address of `--host`, while this host does not have it."""
    Peers: list[Peer]
    UnicastRoutes: list[UnicastRoute]
    BroadcastRoutes: list[BroadcastRoute]
    Connections: list[LocalConnection]
    UnreachablePeers: NotRequired[list[UnreachablePeer]]
    SilentPeers: NotRequired[list[SilentPeer]]
    Outages: NotRequired[Outages]
    RefusedHosts: NotRequired[list[RefusedHost]]
    UnknownRouters: NotRequired[list[UnknownRouter]]
    NatPeers: NotRequired[list[NatPeer]]
    TerminationCount: int
    Targets: list[str] | None
    OverlayDiagnostics: dict[str, Any]
    TrustedSubnets: list[str]
    Interface: str
    CaptureStats: None
    MACs: list[MacHome] | None
    NameConflicts: NotRequired[list[NameConflict]]
    Shortcut: NotRequired[ShortcutReport]
    Mtu: NotRequired[MtuReport]
