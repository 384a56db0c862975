"""Messages between the router and the forwarder; message_codec.py encodes them.

Both ends run the same code, so messages have no version. They travel in order through a Unix socket pair of
type SOCK_SEQPACKET, one per packet. The router opens all devices and sockets, and starts

    python -m weave_cli.router.datapath.forwarder --name PEER --tap FD --udp FD --control FD
        [--log-level LEVEL] [--trusted-subnets SUBNET,...]

with three inherited descriptors:

    tap      /dev/net/tun attached with IFF_TAP | IFF_NO_PI | IFF_VNET_HDR
    udp      a UDP socket of one or both families, bound to the mesh port and read by no other process
    control  the process's end of the socketpair

The process needs no privileges; with CAP_NET_ADMIN, its UDP buffers may exceed the system limit. It logs to
stderr. It exits with status 0 when the router closes the control socket, and non-zero when the TAP device is
gone. If it dies, the router restarts it and sends the state again, except for encrypted neighbours: their
sequence numbers are lost, and a nonce must not be reused. Those connections are closed and come back with new
keys.

A packet holds about 200 kB, which is 17,000 routes. The router's end should be non-blocking and queue what
does not fit.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import SHARED_VNI
from weave_cli.router.datapath.overlay.interface import VxlanMode

#: IP address and UDP port.
UdpAddress = tuple[str, int]

#: The size of the receive buffer.
MAX_MESSAGE_LEN: Final = 1 << 18


@dataclass(frozen=True, slots=True, kw_only=True)
class SetNeighbour:
    """How to reach a neighbour by sleeve; sent when the connection starts and after each change.

    Sequence numbers and replay windows belong to `conn_id`. Of two connections to one peer, the one that was
    set last is used.

    `address`: None until it is known.
    `session_key`: 32 bytes; None for unencrypted packets.
    `mtu`, `max_payload`, `fragments_pass`: as measured by SleeveConnection.
    `local_ip`: the address from which sleeve packets are sent; empty to let the kernel choose.
    `vxlan_mode`: what the kernel carries to the neighbour.
    `vxlan_address`: the neighbour's VXLAN device; None if the kernel carries nothing.
    `vxlan_source`: the local address to send from, if a specific one is required; the port is unused.
    `completes_checksums`: the neighbour accepts unfinished frames (checksum_offload.py).
    """

    conn_id: int
    name: PeerName
    address: UdpAddress | None
    session_key: bytes | None = field(repr=False)
    is_initiator: bool
    mtu: int
    max_payload: int
    fragments_pass: bool
    local_ip: str = ""
    vxlan_mode: VxlanMode = VxlanMode.NOTHING
    vxlan_address: UdpAddress | None = None
    vxlan_source: UdpAddress | None = None
    completes_checksums: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetNeighbour:
    """The connection has ended. An unknown `conn_id` is ignored."""

    conn_id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRoutes:
    """Next hops to all other reachable peers, and the neighbours that get our own broadcasts.

    Invalidates earlier SetBroadcast messages. Frames from or to peers without a route are dropped, and the
    MAC addresses of those peers are forgotten.
    """

    unicast: Mapping[PeerName, PeerName]
    broadcast: tuple[PeerName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetBroadcast:
    """The reply to BroadcastWanted: the neighbours to which broadcasts from `source` are relayed."""

    source: PeerName
    next_hops: tuple[PeerName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SendSpecial:
    """Send a special frame, with or without DF."""

    conn_id: int
    frame: bytes
    dont_fragment: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SetIsolatedNetwork:
    """An isolated network of this host, and the other peers that have it.

    The first message carries the descriptor of its TAP device, opened like `tap`. A later descriptor replaces
    it.
    """

    vni: int
    members: frozenset[PeerName]


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetIsolatedNetwork:
    """This host no longer has the isolated network. An unknown `vni` is ignored."""

    vni: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MacWithdrawn:
    """A MAC address (6 bytes) is no longer at `peer`, which may be the local peer."""

    mac: bytes
    peer: PeerName
    vni: int = SHARED_VNI


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecialReceived:
    """A special frame arrived from this UDP address, and passed the replay and peer name checks.

    `local_ip`: the address that it was sent to; empty if the socket is bound to a single one.
    """

    conn_id: int
    address: UdpAddress
    local_ip: str = ""
    frame: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class LargeFramesSent:
    """The connection carries frames that depend on the path's MTU. Repeated every 10 s while it does."""

    conn_id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PathMtuFound:
    """The path carries IP packets of at most this size.

    Sent once for each size, and again after the next SetNeighbour.
    """

    conn_id: int
    path_mtu: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SendFailed:
    """The kernel's error for a packet that it did not send, such as "no route to host"."""

    conn_id: int
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BroadcastWanted:
    """A request for the next hops of broadcasts from `source`, made once until the next SetRoutes."""

    source: PeerName


@dataclass(frozen=True, slots=True, kw_only=True)
class MacLearned:
    """A MAC address (6 bytes) is at `peer`; sent again when it moves or broadcasts."""

    mac: bytes
    peer: PeerName
    vni: int = SHARED_VNI


@dataclass(frozen=True, slots=True, kw_only=True)
class MacForgotten:
    """The MAC address expired, moved to this host, or its peer is gone."""

    mac: bytes
    vni: int = SHARED_VNI


ToProcess = (
    SetNeighbour
    | ForgetNeighbour
    | SetRoutes
    | SetBroadcast
    | SendSpecial
    | SetIsolatedNetwork
    | ForgetIsolatedNetwork
    | MacWithdrawn
)
ToRouter = (
    SpecialReceived
    | LargeFramesSent
    | PathMtuFound
    | SendFailed
    | BroadcastWanted
    | MacLearned
    | MacForgotten
)
Message = ToProcess | ToRouter
