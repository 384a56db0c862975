"""The links to all neighbours, the routes that lead over them, and what waits to be sent."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from weave_cli.base.names import PeerName, pack_peer_name
from weave_cli.router.datapath.forwarder.messages import PathMtuFound, SendRefused, SendSpecial, SetNeighbour
from weave_cli.router.datapath.forwarder.neighbour_link import Link
from weave_cli.router.datapath.forwarder.outbox import Outbox
from weave_cli.router.datapath.forwarder.packet_socket import PacketSocket
from weave_cli.router.datapath.overlay.interface import VxlanMode

_REFUSAL_INTERVAL_S: Final = 1.0


class Neighbours:
    """One link for each connection; of two connections to one peer, the later one is used."""

    def __init__(self, us: PeerName, packets: PacketSocket, outbox: Outbox) -> None:
        self._packed_us = pack_peer_name(us)
        self._packets = packets
        self._outbox = outbox
        self._links: dict[int, Link] = {}
        #: By packed peer name.
        self.by_name: dict[bytes, Link] = {}
        self._unicast: Mapping[PeerName, PeerName] = {}
        #: Peers to which a route leads.
        self.reachable: frozenset[PeerName] = frozenset()
        #: Links on which something waits.
        self.busy: set[Link] = set()
        self._refused_at: dict[int, float] = {}

    def change(self, told: SetNeighbour) -> None:
        """A connection began, or is to be used in another way."""
        link = self._links.get(told.conn_id)
        if link is None:
            link = self._links[told.conn_id] = Link(self._packed_us, told)
        else:
            link.change(told)
        self.by_name[link.packed_name] = link

    def forget(self, conn_id: int) -> None:
        """A connection ended; unknown ones are ignored."""
        link = self._links.pop(conn_id, None)
        if link is None:
            return
        self.busy.discard(link)
        self._refused_at.pop(conn_id, None)
        if self.by_name.get(link.packed_name) is link:
            del self.by_name[link.packed_name]

    def set_routes(self, unicast: Mapping[PeerName, PeerName]) -> None:
        self._unicast = unicast
        self.reachable = frozenset(unicast)

    @property
    def vxlan_mode(self) -> Mapping[PeerName, VxlanMode]:
        """What the kernel carries to each neighbour."""
        return {link.name: link.vxlan_mode for link in self.by_name.values()}

    @property
    def complete_checksums(self) -> bool:
        """Whether some of them take unfinished frames."""
        return any(link.completes_checksums for link in self.by_name.values())

    def link_to(self, neighbour: PeerName) -> Link | None:
        """None while the address is not known."""
        link = self.by_name.get(pack_peer_name(neighbour))
        return link if link is not None and link.address is not None else None

    def link_towards(self, peer: PeerName) -> Link | None:
        hop = self._unicast.get(peer)
        return None if hop is None else self.link_to(hop)

    def send_special(self, told: SendSpecial) -> None:
        """Queue a frame of the router for a neighbour; ignored if the connection has ended."""
        if (link := self._links.get(told.conn_id)) is not None:
            stream = link.with_df if told.dont_fragment else link.without_df
            stream.add_special(link.special_peers, told.frame)
            self.busy.add(link)

    def flush(self, now: float) -> None:
        while self.busy:
            link = self.busy.pop()
            datagrams = link.take_for_vxlan()
            if datagrams and link.vxlan_address is not None:
                if link.vxlan_source is None:
                    self._packets.send(datagrams, link.vxlan_address, dont_fragment=False)
                else:
                    self._packets.send_from(link.vxlan_source, datagrams, link.vxlan_address)
            for stream, dont_fragment in ((link.with_df, True), (link.without_df, False)):
                packets = stream.take()
                if not packets or link.address is None:
                    continue
                refusal = self._packets.send(packets, link.address, dont_fragment=dont_fragment)
                if refusal is not None:
                    self._tell_refusal(link, refusal.reason, refusal.path_mtu, now)

    def _tell_refusal(self, link: Link, reason: str, path_mtu: int | None, now: float) -> None:
        if path_mtu is not None:
            if path_mtu != link.told_path_mtu:
                link.told_path_mtu = path_mtu
                self._outbox.put(PathMtuFound(conn_id=link.conn_id, path_mtu=path_mtu))
        elif now >= self._refused_at.get(link.conn_id, now):
            self._refused_at[link.conn_id] = now + _REFUSAL_INTERVAL_S
            self._outbox.put(SendRefused(conn_id=link.conn_id, reason=reason))
