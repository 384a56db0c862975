"""Messages between router and sleeve process; message_codec.py encodes them.

Both ends are of one installation, so there are no versions. They travel through a unix socketpair of type
SOCK_SEQPACKET, one message a packet, in order. Only the router opens things. It starts

    python -m weave_cli.router.datapath.forwarder --name PEER --tap FD --udp FD --control FD
        [--log-level LEVEL] [--trusted-subnets SUBNET,...]

with three inherited descriptors:

    tap      /dev/net/tun attached with IFF_TAP | IFF_NO_PI | IFF_VNET_HDR
    udp      a UDP socket of one or both families, bound to the mesh port, that nobody else reads
    control  the process's end of the socketpair

The process needs no privileges; with CAP_NET_ADMIN the buffers of the UDP socket may exceed the system's
limit. It exits with status 0 when the router closes its end, with another one when the TAP device is gone,
and logs to stderr. When it ends by itself, the router starts another one and sends everything again, except
for encrypted neighbours: their counters are lost, and a key must not be used from number 0 twice. Those
connections end and come back with new keys.

A packet of the socketpair holds about 200 kB, which is 17,000 routes. The router's end should be non-blocking
and queue what does not fit.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.net.networks import SHARED_VNI
from weave_cli.router.datapath.overlay.interface import VxlanMode

#: IP address, and UDP port.
UdpAddress = tuple[str, int]

#: Size of the buffer that receivers need.
LARGEST_MESSAGE: Final = 1 << 18


@dataclass(frozen=True, slots=True, kw_only=True)
class SetNeighbour:
    """How to send to a neighbour by sleeve: at the connection's start, and after each change.

    Counters and replay windows belong to `conn_id`. Of two connections to one peer, the one that was sent
    last is used.

    `address` is None until it is known. `session_key`: 32 bytes, None for packets in clear. `mtu`,
    `max_payload` and `fragments_pass` are what SleeveConnection found. `vxlan_mode` is what the kernel
    carries to the neighbour; `vxlan_address` is that of its VXLAN device, None if nothing is carried.
    `vxlan_source` is the address of this host to send from, if only that leads there; its port is not used.
    `completes_checksums`: frames of ours may go there unfinished (overlay/checksum_offload.py).
    """

    conn_id: int
    name: PeerName
    address: UdpAddress | None
    session_key: bytes | None = field(repr=False)
    is_initiator: bool
    mtu: int
    max_payload: int
    fragments_pass: bool
    vxlan_mode: VxlanMode = VxlanMode.NOTHING
    vxlan_address: UdpAddress | None = None
    vxlan_source: UdpAddress | None = None
    completes_checksums: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetNeighbour:
    """The connection is over; unknown ones are ignored."""

    conn_id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRoutes:
    """Next hops to all other reachable peers, and the neighbours that get our own broadcasts.

    Earlier answers to BroadcastWanted are void. Peers without a route are unknown: frames from or for them
    are dropped, their MAC addresses forgotten.
    """

    unicast: Mapping[PeerName, PeerName]
    broadcast: tuple[PeerName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetBroadcast:
    """The answer to BroadcastWanted: the neighbours to which broadcasts of `source` are relayed."""

    source: PeerName
    next_hops: tuple[PeerName, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SendSpecial:
    """A special frame to send in the DF stream or the other one."""

    conn_id: int
    frame: bytes
    dont_fragment: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SetIsolatedNetwork:
    """An isolated network of this host by its number, and the other peers that have it.

    The first time the packet carries the descriptor of its TAP device, of the same kind as `tap`; a later
    descriptor replaces it.
    """

    vni: int
    members: frozenset[PeerName]


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetIsolatedNetwork:
    """This host no longer has the isolated network; unknown ones are ignored."""

    vni: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MacWithdrawn:
    """A MAC address (6 bytes) is no longer at that peer, who may be us."""

    mac: bytes
    peer: PeerName
    vni: int = SHARED_VNI


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecialReceived:
    """A special frame arrived from this UDP address; checked for repetition and for its peers."""

    conn_id: int
    address: UdpAddress
    frame: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class PathMtuFound:
    """The path carries IP packets of at most this size.

    Sent once for each size, and again after the next SetNeighbour.
    """

    conn_id: int
    path_mtu: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SendRefused:
    """The kernel's error for a packet that it did not send, such as "no route to host"."""

    conn_id: int
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BroadcastWanted:
    """Broadcasts of `source` wait for its next hops; asked once until the next SetRoutes."""

    source: PeerName


@dataclass(frozen=True, slots=True, kw_only=True)
class MacLearned:
    """A MAC address (6 bytes) and the peer that it is at; again when it moves."""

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
ToRouter = SpecialReceived | PathMtuFound | SendRefused | BroadcastWanted | MacLearned | MacForgotten
Message = ToProcess | ToRouter
