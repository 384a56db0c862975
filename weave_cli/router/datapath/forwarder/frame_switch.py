"""Decides where frames go: between the bridge and the overlays, and from neighbour to neighbour. No I/O.

The rules are in docs/protocol/overlay.md#between-bridge-and-overlays. A frame is identified by its two MAC
addresses and, on its way through the mesh, by the peer that captured it and the one that delivers it.

To neighbours that VXLAN reaches, the kernel carries our own frames and a copy of everything that the bridge
floods. Frames of other peers go by sleeve even there, as VXLAN has no place for their source and destination
peer; and so do our broadcasts if the neighbour has to pass them on. The first frame for an address at such a
neighbour is sent as the kernel would send it: the kernels at both ends learn the address and take over.

In a network that does not relay, the sender of a broadcast sends a copy to each peer that has the network,
unless VXLAN reaches that peer.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.datapath.forwarder.mac_table import MacFound, MacLost, MacTable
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
class Verdict:
    """What happens to a frame. If it is nothing, `why_dropped` says why.

    `is_flooded`: the copies are of a broadcast, so one that is too big gets no ICMP reply. `awaits`: the next
    hops for that source's broadcasts are not known yet; send the copies once they are. `by_vxlan`: the copies
    travel as VXLAN packets.
    """

    injects: bool = False
    copies: tuple[Copy, ...] = ()
    is_flooded: bool = False
    awaits: PeerName | None = None
    by_vxlan: bool = False
    why_dropped: str = ""


@dataclass(frozen=True, slots=True)
class BroadcastMissing:
    """Ask for the next hops of broadcasts from `source`; only once until the routes change."""

    source: PeerName


class FrameSwitch:
    """The switch of one network. A verdict for a pair of addresses is valid until something changes here, so
    callers can cache it.
    """

    def __init__(self, us: PeerName, *, relays: bool = True) -> None:
        self.relays = relays
        self._members: frozenset[PeerName] = frozenset()
        self._us = us
        self.macs = MacTable(us)
        self._unicast: Mapping[PeerName, PeerName] = {}
        self._broadcast: dict[PeerName, tuple[PeerName, ...]] = {us: ()}
        self._asked: set[PeerName] = set()
        self._questions: list[BroadcastMissing] = []
        self._vxlan_mode: Mapping[PeerName, VxlanMode] = {}

    def set_routes(self, unicast: Mapping[PeerName, PeerName], broadcast: tuple[PeerName, ...]) -> None:
        """New routes: next hops to all peers, and the neighbours that get our own broadcasts."""
        self._unicast = unicast
        self._broadcast = {self._us: broadcast}
        self._asked.clear()
        self._questions.clear()
        if self.relays:
            self.macs.keep(unicast)

    def set_members(self, members: frozenset[PeerName]) -> None:
        """The other peers that have the network, if it does not relay."""
        self._members = members
        self.macs.keep(members)

    def set_broadcast(self, source: PeerName, next_hops: tuple[PeerName, ...]) -> None:
        """The answer to BroadcastMissing."""
        self._broadcast[source] = next_hops

    def set_vxlan_mode(self, vxlan_mode: Mapping[PeerName, VxlanMode]) -> None:
        """What the kernel carries to each neighbour; nothing to those that are not listed."""
        self._vxlan_mode = vxlan_mode

    def is_known(self, peer: PeerName) -> bool:
        """Whether a route leads to that peer."""
        return peer == self._us or peer in self._unicast

    def captured(self, destination: bytes, source: bytes, now: float) -> Verdict:
        """A frame from our bridge."""
        if not self.macs.see_captured(source, now):
            return Verdict(why_dropped="echo of a frame from another peer")
        if destination[:5] == _LINK_LOCAL and destination[5] < 16:
            return Verdict(why_dropped="for the next bridge only")
        peer = self.macs.find(destination)
        if peer is None:
            return self._flood()
        if peer == self._us:
            return Verdict(why_dropped="for a container of this host")
        vxlan_mode = self._vxlan_mode.get(peer)
        if vxlan_mode is VxlanMode.EVERYTHING or (vxlan_mode and not self.relays):
            return Verdict(why_dropped="carried by vxlan")
        if vxlan_mode is VxlanMode.UNICAST:
            return Verdict(copies=(Copy(peer, self._us, peer),), by_vxlan=True)
        return self._unicast_to(peer, self._us, None)

    def received(
        self, came_from: PeerName, source: PeerName, destination: PeerName, macs: bytes, now: float
    ) -> Verdict:
        """A frame from the neighbour `came_from`; `macs` are its first 12 bytes."""
        if source == self._us:
            return Verdict(why_dropped="our own frame came back")
        if self.relays and source not in self._unicast:
            return Verdict(why_dropped="from an unknown peer")
        if not self.relays and source not in self._members:  # containers behind Go routers can mark frames
            return Verdict(why_dropped="of an isolated network from a peer that does not have it")
        if destination != self._us:
            return self._unicast_to(destination, source, came_from)
        self.macs.see_received(macs[6:12], source, now, is_broadcast=bool(macs[0] & 1))
        if self.macs.find(macs[:6]) == self._us:
            return Verdict(injects=True)
        hops = self._broadcast.get(source) if self.relays else ()
        if hops is None:
            self._ask(source)
            return Verdict(injects=True, is_flooded=True, awaits=source)
        return Verdict(injects=True, copies=self._relay_copies(source, came_from, hops), is_flooded=True)

    def relayed(self, source: PeerName, came_from: PeerName) -> Verdict:
        """Where else a broadcast of `source` goes that was already delivered here."""
        hops = self._broadcast.get(source)
        if hops is None and source in self._unicast:
            self._ask(source)
            return Verdict(is_flooded=True, awaits=source)
        return Verdict(copies=self._relay_copies(source, came_from, hops or ()), is_flooded=True)

    def next_event(self) -> MacFound | MacLost | BroadcastMissing | None:
        """A change that others need to know, or None."""
        if self._questions:
            return self._questions.pop()
        return self.macs.next_event()

    def _flood(self) -> Verdict:
        """A frame of ours for all those to whom the kernel does not flood it."""
        us, modes = self._us, self._vxlan_mode
        if self.relays:
            hops = (hop for hop in self._broadcast[us] if modes.get(hop) is not VxlanMode.EVERYTHING)
            return Verdict(copies=tuple(Copy(hop, us, hop) for hop in hops), is_flooded=True)
        peers = sorted(peer for peer in self._members if not modes.get(peer))
        copies = tuple(Copy(self._unicast[peer], us, peer) for peer in peers if peer in self._unicast)
        return Verdict(copies=copies, is_flooded=len(peers) > 1)

    def _unicast_to(self, peer: PeerName, source: PeerName, came_from: PeerName | None) -> Verdict:
        hop = self._unicast.get(peer)
        if hop is None:
            return Verdict(why_dropped="for an unknown peer")
        if hop in (came_from, source):
            return Verdict(why_dropped="its way would lead back")
        return Verdict(copies=(Copy(hop, source, peer),))

    def _relay_copies(
        self, source: PeerName, came_from: PeerName, hops: tuple[PeerName, ...]
    ) -> tuple[Copy, ...]:
        return tuple(Copy(hop, source, hop) for hop in hops if hop not in (came_from, source))

    def _ask(self, source: PeerName) -> None:
        if source not in self._asked:
            self._asked.add(source)
            self._questions.append(BroadcastMissing(source))
