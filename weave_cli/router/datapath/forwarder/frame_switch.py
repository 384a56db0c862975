"""Decides where frames go: between the bridge and the overlays, and from neighbour to neighbour. No I/O.

The rules are in docs/protocol/overlay.md#between-bridge-and-overlays. A frame is identified by its two MAC
addresses and, on its way through the mesh, by the peer that captured it and the one that delivers it.

For neighbours that VXLAN reaches, the kernel carries our own frames and a copy of everything that the bridge
floods. Frames of other peers still go by sleeve, because VXLAN has no field for their source and destination
peer; so do our broadcasts if the neighbour must relay them. The first frame for an address at such a
neighbour is sent as a VXLAN packet, so that both kernels learn the address and take over.

In a network that does not relay, the sender of a broadcast sends a copy to each member peer that VXLAN does
not reach.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import Network
from weave_cli.router.datapath.forwarder.mac_table import MacTable
from weave_cli.router.datapath.forwarder.messages import BroadcastWanted, ToRouter
from weave_cli.router.datapath.overlay.interface import VxlanMode

#: Frames to 01:80:c2:00:00:00 and the 15 addresses after it never leave a bridge (IEEE 802.1D).
_LINK_LOCAL: Final = bytes.fromhex("0180c20000")


@dataclass(frozen=True, slots=True)
class Copy:
    """A frame to send to the neighbour `next_hop`, from one peer to another."""

    next_hop: PeerName
    source: PeerName
    destination: PeerName


@dataclass(frozen=True, slots=True, kw_only=True)
class FrameDecision:
    """What to do with a frame. If it is dropped, `drop_reason` has the reason.

    `is_flooded`: the copies are of a broadcast, so an oversized one gets no ICMP reply.
    `awaits`: the next hops for this source's broadcasts are not known yet; send the copies once they are.
    `by_vxlan`: the copies are sent as VXLAN packets.
    """

    injects: bool = False
    copies: tuple[Copy, ...] = ()
    is_flooded: bool = False
    awaits: PeerName | None = None
    by_vxlan: bool = False
    drop_reason: str = ""


class FrameSwitch:
    """The switch of one network. Callers may cache a decision until the state of the switch changes."""

    def __init__(self, us: PeerName, network: Network) -> None:
        self.relays = network.relays
        self._members: frozenset[PeerName] = frozenset()
        self._us = us
        self.macs = MacTable(us, network.vni)
        self._unicast: Mapping[PeerName, PeerName] = {}
        self._broadcast: dict[PeerName, tuple[PeerName, ...]] = {us: ()}
        self._requested: set[PeerName] = set()
        self._requests: list[BroadcastWanted] = []
        self._vxlan_mode: Mapping[PeerName, VxlanMode] = {}

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: tuple[PeerName, ...]) -> None:
        """Set the next hops to all peers, and the neighbours that get our own broadcasts."""
        self._unicast = unicast
        self._broadcast = {self._us: broadcast}
        self._requested.clear()
        self._requests.clear()
        if self.relays:
            self.macs.keep(unicast)

    def set_members(self, members: frozenset[PeerName]) -> None:
        """Set the other peers that have the network; only for networks that do not relay."""
        self._members = members
        self.macs.keep(members)

    def set_broadcast(self, source: PeerName, next_hops: tuple[PeerName, ...]) -> None:
        """Set the next hops that BroadcastWanted asked for."""
        self._broadcast[source] = next_hops

    def set_vxlan_mode(self, vxlan_mode: Mapping[PeerName, VxlanMode]) -> None:
        """Set what the kernel carries to each neighbour; the default is nothing."""
        self._vxlan_mode = vxlan_mode

    def is_known(self, peer: PeerName) -> bool:
        """Whether a route leads to that peer."""
        return peer == self._us or peer in self._unicast

    def captured(self, destination: bytes, source: bytes, now: float) -> FrameDecision:
        """The decision for a frame from our bridge."""
        if not self.macs.see_captured(source, now):
            return FrameDecision(drop_reason="echo of a frame from another peer")
        if destination[:5] == _LINK_LOCAL and destination[5] < 16:
            return FrameDecision(drop_reason="link-local destination")
        peer = self.macs.find(destination)
        if peer is None:
            return self._flood()
        if peer == self._us:
            return FrameDecision(drop_reason="local destination")
        vxlan_mode = self._vxlan_mode.get(peer)
        if vxlan_mode is VxlanMode.EVERYTHING or (vxlan_mode and not self.relays):
            return FrameDecision(drop_reason="carried by vxlan")
        if vxlan_mode is VxlanMode.UNICAST:
            return FrameDecision(copies=(Copy(peer, self._us, peer),), by_vxlan=True)
        return self._unicast_to(peer, self._us, None)

    def received(
        self, came_from: PeerName, source: PeerName, destination: PeerName, macs: bytes, now: float
    ) -> FrameDecision:
        """The decision for a frame from the neighbour `came_from`; `macs` is its first 12 bytes."""
        if source == self._us:
            return FrameDecision(drop_reason="our own frame came back")
        if self.relays and source not in self._unicast:
            return FrameDecision(drop_reason="from an unknown peer")
        if not self.relays and source not in self._members:  # containers behind Go routers can mark frames
            return FrameDecision(drop_reason="from a peer that is not in the isolated network")
        if destination != self._us:
            return self._unicast_to(destination, source, came_from)
        self.macs.see_received(macs[6:12], source, now, is_broadcast=bool(macs[0] & 1))
        if self.macs.find(macs[:6]) == self._us:
            return FrameDecision(injects=True)
        hops = self._broadcast.get(source) if self.relays else ()
        if hops is None:
            self._request_hops(source)
            return FrameDecision(injects=True, is_flooded=True, awaits=source)
        return FrameDecision(
            injects=True, copies=self._relay_copies(source, came_from, hops), is_flooded=True
        )

    def relayed(self, source: PeerName, came_from: PeerName) -> FrameDecision:
        """The decision for relaying a broadcast from `source` that was already delivered locally."""
        hops = self._broadcast.get(source)
        if hops is None and source in self._unicast:
            self._request_hops(source)
            return FrameDecision(is_flooded=True, awaits=source)
        return FrameDecision(copies=self._relay_copies(source, came_from, hops or ()), is_flooded=True)

    def next_event(self) -> ToRouter | None:
        if self._requests:
            return self._requests.pop()
        return self.macs.next_event()

    def _flood(self) -> FrameDecision:
        """Flood a local frame to the peers that the kernel does not flood it to."""
        us = self._us
        modes = self._vxlan_mode
        if self.relays:
            hops = (hop for hop in self._broadcast[us] if modes.get(hop) is not VxlanMode.EVERYTHING)
            return FrameDecision(copies=tuple(Copy(hop, us, hop) for hop in hops), is_flooded=True)
        peers = sorted(peer for peer in self._members if not modes.get(peer))
        copies = tuple(Copy(self._unicast[peer], us, peer) for peer in peers if peer in self._unicast)
        return FrameDecision(copies=copies, is_flooded=len(peers) > 1)

    def _unicast_to(self, peer: PeerName, source: PeerName, came_from: PeerName | None) -> FrameDecision:
        hop = self._unicast.get(peer)
        if hop is None:
            return FrameDecision(drop_reason="for an unknown peer")
        if hop in (came_from, source):
            return FrameDecision(drop_reason="routing loop")
        return FrameDecision(copies=(Copy(hop, source, peer),))

    def _relay_copies(
        self, source: PeerName, came_from: PeerName, hops: tuple[PeerName, ...]
    ) -> tuple[Copy, ...]:
        return tuple(Copy(hop, source, hop) for hop in hops if hop not in (came_from, source))

    def _request_hops(self, source: PeerName) -> None:
        if source not in self._requested:
            self._requested.add(source)
            self._requests.append(BroadcastWanted(source=source))
