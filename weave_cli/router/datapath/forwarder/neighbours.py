"""The links to all neighbours, the routes over them, and their queued packets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.router.datapath.forwarder.messages import (
    LargeFramesSent,
    PathMtuFound,
    SendFailed,
    SendSpecial,
    SetNeighbour,
)
from weave_cli.router.datapath.forwarder.neighbour_link import NeighbourLink
from weave_cli.router.datapath.forwarder.sockets import Outbox, PacketSocket
from weave_cli.router.datapath.overlay.interface import VxlanMode

_ERROR_INTERVAL_S: Final = 1.0
#: Each report of large frames makes the router check the path's MTU.
_TRAFFIC_INTERVAL_S: Final = 10.0


class Neighbours:
    """One link for each connection; of two connections to one peer, the later one is used."""

    def __init__(self, us: PeerName, packets: PacketSocket, outbox: Outbox) -> None:
        self._packed_us = pack_peer_name(us)
        self._packets = packets
        self._outbox = outbox
        self._links: dict[int, NeighbourLink] = {}
        #: By packed peer name.
        self.by_name: dict[bytes, NeighbourLink] = {}
        self._unicast: Mapping[PeerName, PeerName] = {}
        #: Peers that have a route.
        self.reachable: frozenset[PeerName] = frozenset()
        #: Links with queued frames.
        self.busy: set[NeighbourLink] = set()
        self._next_error_report: dict[int, float] = {}

    def change(self, message: SetNeighbour) -> None:
        """Add a connection, or update its settings."""
        link = self._links.get(message.conn_id)
        if link is None:
            link = self._links[message.conn_id] = NeighbourLink(self._packed_us, message)
        else:
            link.change(message)
        self.by_name[link.packed_name] = link

    def forget(self, conn_id: int) -> None:
        """Remove a connection. An unknown `conn_id` is ignored."""
        link = self._links.pop(conn_id, None)
        if link is None:
            return
        self.busy.discard(link)
        self._next_error_report.pop(conn_id, None)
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
        """Whether any neighbour accepts unfinished frames."""
        return any(link.completes_checksums for link in self.by_name.values())

    def link_to(self, neighbour: PeerName) -> NeighbourLink | None:
        """The link to a neighbour; None until its address is known."""
        link = self.by_name.get(pack_peer_name(neighbour))
        return link if link is not None and link.address is not None else None

    def link_towards(self, peer: PeerName) -> NeighbourLink | None:
        hop = self._unicast.get(peer)
        return None if hop is None else self.link_to(hop)

    def send_special(self, message: SendSpecial, now: float) -> None:
        """Send a special frame from the router; ignored if the connection has ended.

        It leaves at once, because probes that GSO has joined would arrive or get lost together.
        """
        if (link := self._links.get(message.conn_id)) is not None:
            stream = link.with_df if message.dont_fragment else link.without_df
            stream.add_special(link.special_peers, message.frame)
            self.busy.add(link)
            self.flush(now)

    def flush(self, now: float) -> None:
        while self.busy:
            link = self.busy.pop()
            if link.has_large_frames:
                link.has_large_frames = False
                if now >= link.next_traffic_report:
                    link.next_traffic_report = now + _TRAFFIC_INTERVAL_S
                    self._outbox.put(LargeFramesSent(conn_id=link.conn_id))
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
                send_error = self._packets.send(
                    packets, link.address, link.local_ip, dont_fragment=dont_fragment
                )
                if send_error is not None:
                    self._report_send_error(link, send_error.reason, send_error.path_mtu, now)

    def _report_send_error(self, link: NeighbourLink, reason: str, path_mtu: int | None, now: float) -> None:
        if path_mtu is not None:
            if path_mtu != link.reported_path_mtu:
                link.reported_path_mtu = path_mtu
                self._outbox.put(PathMtuFound(conn_id=link.conn_id, path_mtu=path_mtu))
        elif now >= self._next_error_report.get(link.conn_id, now):
            self._next_error_report[link.conn_id] = now + _ERROR_INTERVAL_S
            self._outbox.put(SendFailed(conn_id=link.conn_id, reason=reason))
