"""Types of the router's report, the response to `GET /report`.

Key names and their order match the Go router's, because scripts read them. Keys marked NotRequired may be
absent from the reports of Go routers and earlier versions.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final, NotRequired, TypedDict

from weave_cli.router_api.container_records import ContainerData
from weave_cli.router_api.report.address_conflicts import DuplicateAddress, NetworkOverlap
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.mtu import MtuReport
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.report.outages import Outages
from weave_cli.router_api.report.shortcut import ShortcutReport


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
    """The machine-readable form of a connection error. Added in 0.3.0; read it through connections.py."""

    ErrorCode: NotRequired[str]
    """A `base.connection_failures.FailureCode`."""
    ClockSkew: NotRequired[int]
    """With the code `clock-skew`: the peer's clock minus ours, in seconds."""
    Meshes: NotRequired[Meshes]
    """With the code `seed-mismatch`. Added in 0.5.0."""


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

    # Added in 0.3.0; read them through connections.py. Targets have Error, connections the other keys.
    Error: NotRequired[str]
    """Why the last attempt failed; empty if none did."""
    Peer: NotRequired[PeerLabel]
    Encrypted: NotRequired[bool]
    Fallback: NotRequired[OverlayFallback]
    HasLeft: NotRequired[bool]
    """The target's host has left the mesh with `weave reset`."""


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


class Paxos(TypedDict):
    """The pending election for dividing the range."""

    Elector: bool
    KnownNodes: int
    Quorum: int


class RingEntry(TypedDict):
    """A range of addresses and its owner."""

    Token: str
    Size: int
    Peer: str
    Nickname: str
    IsKnownPeer: bool
    Version: int


class PendingCidr(TypedDict):
    """An address in a pending claim, in the Go router's format."""

    Addr: str
    PrefixLen: int


class PendingClaim(TypedDict):
    """A claim that waits for the ring or for another peer."""

    Ident: str
    CIDR: PendingCidr


class Lease(TypedDict):
    """An ephemeral host."""

    Name: str
    Seconds: int
    """The value of its `--ephemeral`."""
    RemainingSeconds: int
    """The time until its removal, unless it is heard from."""
    HasMajority: bool
    """Whether enough hosts are reachable to remove it or, if it is this host, to keep it."""


class PauseCode(StrEnum):
    """Why address requests wait although addresses may be free. The values are part of the API."""

    INCOMPLETE_RECORDS = "incomplete-records"
    UNCONFIRMED_LEASE = "unconfirmed-lease"
    INTERRUPTED_MERGE = "interrupted-merge"


class Reserve(TypedDict):
    """This host's free addresses on one network. Below `Minimum`, it requests more."""

    Network: str
    Subnet: str
    Free: int
    Minimum: int
    IsRefilling: bool


class Ipam(TypedDict):
    """The allocator's part of a report."""

    Paxos: Paxos | None
    Range: str
    RangeNumIPs: int
    ActiveIPs: int
    DefaultSubnet: str
    Entries: list[RingEntry] | None
    PendingClaims: list[PendingClaim] | None
    PendingAllocates: list[str] | None
    Refusal: NotRequired[str]
    """Why this host allocates no addresses."""
    HasLapsed: NotRequired[bool]
    """Whether allocation is refused because this ephemeral host has lost contact with the majority."""
    Pause: NotRequired[str]
    """A PauseCode. Never present together with Refusal."""
    Leases: NotRequired[list[Lease]]
    Reserves: NotRequired[list[Reserve]]


class DnsEntry(TypedDict):
    """A name record, tombstones included."""

    Hostname: str
    Origin: str
    ContainerID: str
    Address: str
    Version: int
    Tombstone: int


class DnsContainer(ContainerData):
    """The record of a container on any host; `Origin` is the host's peer name."""

    Origin: str


class DnsService(TypedDict):
    """A Compose service of which the host `Origin` has a container, running or not."""

    Origin: str
    Project: str
    Service: str
    Networks: list[str]


class HiddenContainer(TypedDict):
    """A container of `Project` that this host's `Client` does not get for its removed `Service`."""

    Client: str
    Service: str
    Container: str
    Project: str


class Dns(TypedDict):
    """weaveDNS's part of a report."""

    Domain: str
    Upstream: list[str]
    Address: str
    TTL: int
    Entries: list[DnsEntry] | None
    Containers: NotRequired[list[DnsContainer]]
    """The container records; absent in reports of 0.2.0 and earlier."""
    Services: NotRequired[list[DnsService]]
    """Absent in reports of 0.8.0 and earlier."""
    HiddenContainers: NotRequired[list[HiddenContainer]]
    """Absent in reports of 0.9.0 and earlier."""


class Proxy(TypedDict):
    """Where the proxy listens."""

    Addresses: list[str]


class PluginConfig(TypedDict):
    """The plugin's launch options, with Weave Net 2's key names."""

    Socket: str
    MeshSocket: str
    Enable: bool
    EnableV2: bool
    EnableV2Multicast: bool
    DNS: bool
    DefaultSubnet: str
    ProcPath: str


class Plugin(TypedDict):
    """The network plugin; its drivers are named after their sockets."""

    Config: PluginConfig
    DriverName: str
    MeshDriverName: NotRequired[str]


class RefusedProgram(TypedDict):
    """A client that tried to change the router over TCP, which is read-only."""

    Program: str
    """The User-Agent of its requests."""
    User: int | None
    """Its user ID; None if it is on another host, or did not wait for the response."""
    Address: str
    """The source address and port of its last request."""
    Request: str
    """The method and path of its last request."""
    Count: int


class FailingTask(TypedDict):
    """A background task that fails again whenever it is restarted."""

    Daemon: str
    """`router`, `plugin` or `proxy`."""
    Task: str
    Error: str
    """The latest one."""


class Storage(TypedDict):
    """A disk that is full or nearly full, or an unwritable database. The plugin's journal shares the disk."""

    File: str
    """The path of the database, as the router sees it."""
    Disk: str
    """The device or file system, such as /dev/vda1."""
    FreeBytes: int
    Error: str
    """The error of the last write; empty if it succeeded."""


class Report(TypedDict):
    """The whole report. Components that are disabled or not running are omitted."""

    Ready: bool
    Version: str
    VersionCheck: dict[str, bool | str]
    Router: Router
    IPAM: NotRequired[Ipam]
    DNS: NotRequired[Dns]
    Proxy: NotRequired[Proxy]
    Plugin: NotRequired[Plugin]
    Exposures: NotRequired[list[ExposureStatus]]
    """The addresses from `weave expose`; present only if there are any."""
    NetworkProblems: NotRequired[list[NetworkProblem]]
    """The hosts that do not follow a shared network's definition; present only if there are any."""
    DuplicateAddresses: NotRequired[list[DuplicateAddress]]
    """The addresses that are in use on several hosts; present only if there are any."""
    OverlappingNetworks: NotRequired[list[NetworkOverlap]]
    """The shared networks whose subnets overlap; present only if there are any."""
    OnlyNetworks: NotRequired[list[str]]
    """The list of `--only-networks`."""
    OtherVersions: NotRequired[dict[str, str]]
    """The versions that differ from this router's, by peer name; present only if there are any."""
    RefusedPrograms: NotRequired[list[RefusedProgram]]
    """The programs whose changes the router refused; present only if there are any."""
    FailingTasks: NotRequired[list[FailingTask]]
    """The background tasks that keep failing; present only if there are any."""
    Storage: NotRequired[Storage]
    """The storage problem; present only while the router's disk is full or nearly full."""


#: Key in Attrs for the round-trip time in microseconds; Go routers do not report it.
ROUND_TRIP: Final = "rtt_us"

#: weave never checks for a newer version, but scripts expect the keys of Weave Net's check.
NO_VERSION_CHECK: Final[dict[str, bool | str]] = {
    "Enabled": False,
    "Success": False,
    "NewVersion": "",
    "NextCheckAt": "0001-01-01T00:00:00Z",
}
