"""Forwards frames between bridge and neighbours: the inner loop of the sleeve process.

Input is handled in batches, so that output can be packed and sent together.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.router.datapath.forwarder.checksum_offload import complete_checksum
from weave_cli.router.datapath.forwarder.clear_packets import ClearPackets
from weave_cli.router.datapath.forwarder.drops import SUMMARY_CHECK_S, DropCounter
from weave_cli.router.datapath.forwarder.frame_switch import BroadcastMissing
from weave_cli.router.datapath.forwarder.mac_table import MacFound, MacLost
from weave_cli.router.datapath.forwarder.messages import (
    BroadcastWanted,
    ForgetIsolatedNetwork,
    ForgetNeighbour,
    MacForgotten,
    MacLearned,
    MacWithdrawn,
    Message,
    SendSpecial,
    SetBroadcast,
    SetIsolatedNetwork,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
    UdpAddress,
)
from weave_cli.router.datapath.forwarder.neighbour_link import Link
from weave_cli.router.datapath.forwarder.neighbours import Neighbours
from weave_cli.router.datapath.forwarder.network_port import HeldBroadcast, NetworkPort
from weave_cli.router.datapath.forwarder.outbox import Outbox
from weave_cli.router.datapath.forwarder.packet_socket import PacketSocket, Received
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    ETHERNET_HEADER_LEN,
    FRAME_HEADER_LEN,
    NAME_LEN,
    is_special,
)
from weave_cli.router.datapath.forwarder.tap import BATCH, Tap
from weave_cli.router.datapath.overlay.vni_header import ETHERTYPE as VNI_ETHERTYPE
from weave_cli.router.datapath.overlay.vni_header import mark_of, unmark_frame

log = logging.getLogger(__name__)

#: Peers, length, and a frame up to the sequence number of its TCP segment.
_BULK_LEN: Final = FRAME_HEADER_LEN + 38


class FrameForwarder:
    """The state of the sleeve process."""

    def __init__(
        self,
        us: PeerName,
        tap: Tap,
        packets: PacketSocket,
        outbox: Outbox,
        open_port: Callable[[int], Tap],
        clear_packets: ClearPackets | None = None,
    ) -> None:
        """open_port makes the port of an isolated network from the descriptor of its TAP device.

        clear_packets: decides about packets in clear; None: there is no password.
        """
        self._clear_packets = clear_packets
        self._us = us
        self._packed_us = pack_peer_name(us)
        self._tap = tap
        self._packets = packets
        self._outbox = outbox
        self._open_port = open_port
        self._neighbours = Neighbours(us, packets, outbox)
        self._routes = SetRoutes(unicast={}, broadcast=())
        self._has_offload = False
        #: How packets begin that continue the TCP transfer of the last one, within a batch.
        self._bulk = b""
        self._bulk_link: Link | None = None
        self._drops = DropCounter()
        self._next_summary: float | None = None
        self._automatic = NetworkPort(AUTOMATIC, us, tap, self._neighbours, self._drops)
        self._by_mark = {self._automatic.mark: self._automatic}
        #: By the descriptor of their TAP device.
        self.ports = {tap.fd: self._automatic}
        #: Those that got frames in this batch.
        self._written: set[NetworkPort] = set()

    def handle_message(self, message: Message, now: float, descriptor: int | None = None) -> None:
        """Apply a message from the router, with the descriptor that came with it."""
        match message:
            case SetIsolatedNetwork(vni=vni, members=members):
                if descriptor is not None:
                    self._add_network(vni, self._open_port(descriptor))
                if port := self._by_mark.get(mark_of(vni)):
                    port.switch.set_members(members)
                    port.clear_plans()
            case ForgetIsolatedNetwork(vni=vni):
                self._forget_network(vni)
            case MacWithdrawn(mac=mac, peer=peer, vni=vni):
                if port := self._by_mark.get(mark_of(vni)):
                    port.switch.macs.withdraw(mac, peer)
                    port.clear_plans()
            case SetNeighbour():
                self._neighbours.change(message)
                self._follow_neighbours()
            case ForgetNeighbour(conn_id=conn_id):
                self._neighbours.forget(conn_id)
                self._follow_neighbours()
            case SetRoutes(unicast=unicast, broadcast=broadcast):
                self._routes = message
                self._neighbours.set_routes(unicast)
                for port in self.ports.values():
                    port.switch.set_routes(unicast, broadcast)
                    port.clear_plans()
                    port.release_held(now)
            case SetBroadcast(source=source, next_hops=next_hops):
                self._automatic.switch.set_broadcast(source, next_hops)
                self._automatic.clear_plans()
                self._automatic.release_held(now)
            case SendSpecial():
                self._neighbours.send_special(message)
            case _:
                raise ValueError(f"the router may not say {message}")

    def capture(self, descriptor: int, now: float) -> None:
        """Read from a TAP device. Raises OSError if that of the automatic network is gone."""
        port = self.ports[descriptor]
        try:
            port.capture(now)
        except OSError as error:
            if port is self._automatic:
                raise
            # the router makes it again and sends the new one
            log.warning("the TAP device of isolated network %06x is gone: %s", port.vni, error.strerror)
            self._forget_network(port.vni)

    def receive(self, now: float) -> None:
        """Read packets from the UDP socket, and deliver or relay their frames."""
        taken, self._bulk = 0, b""
        while taken < BATCH:
            try:
                received = self._packets.receive()
            except BlockingIOError:
                break
            except OSError as error:
                self._drops.count("an error of the network", now, error.strerror or "")
                break
            data, size = received.data, received.size or 1
            taken += max(1, len(data) // size)
            for start in range(0, len(data), size):
                self._take_packet(data[start : start + size], received, now)
        self._written.add(self._automatic)
        while self._written:
            try:
                self._written.pop().tap.flush()
            except OSError as error:
                self._drops.count("a frame that the TAP device refused", now, error.strerror or "")

    def flush(self, now: float) -> None:
        self._neighbours.flush(now)
        for port in self.ports.values():
            while (event := port.switch.next_event()) is not None:
                match event:
                    case MacFound(mac=mac, peer=peer):
                        self._outbox.put(MacLearned(mac=mac, peer=peer, vni=port.vni))
                    case MacLost(mac=mac):
                        self._outbox.put(MacForgotten(mac=mac, vni=port.vni))
                    case BroadcastMissing(source=source):
                        self._outbox.put(BroadcastWanted(source=source))
        if self._next_summary is None and not self._drops.is_quiet:
            self._next_summary = now + SUMMARY_CHECK_S

    def next_wake(self) -> float | None:
        wakes = [self._next_summary]
        for port in self.ports.values():
            wakes += (port.plans_expire_at, port.switch.macs.next_wake())
        return min(filter(None, wakes), default=None)

    def on_wake(self, now: float) -> None:
        """Drop cached decisions, forget old MAC addresses, and log what was dropped."""
        for port in self.ports.values():
            port.on_wake(now)
        if self._next_summary is not None and now >= self._next_summary:
            self._drops.summarise(now)
            self._next_summary = None if self._drops.is_quiet else now + SUMMARY_CHECK_S

    def _add_network(self, vni: int, tap: Tap) -> None:
        self._forget_network(vni)
        port = NetworkPort(Network(vni), self._us, tap, self._neighbours, self._drops)
        self.ports[tap.fd] = self._by_mark[port.mark] = port
        port.switch.set_routes(self._routes.unicast, self._routes.broadcast)
        port.switch.set_vxlan_mode(self._neighbours.vxlan_mode)
        tap.set_offload(self._has_offload)

    def _forget_network(self, vni: int) -> None:
        if vni != AUTOMATIC.vni and (port := self._by_mark.pop(mark_of(vni), None)):
            del self.ports[port.tap.fd]
            port.tap.close()

    def _follow_neighbours(self) -> None:
        vxlan_mode, has_offload = self._neighbours.vxlan_mode, self._neighbours.complete_checksums
        for port in self.ports.values():
            port.switch.set_vxlan_mode(vxlan_mode)
            port.clear_plans()
            if has_offload != self._has_offload:
                port.tap.set_offload(has_offload)
        self._has_offload = has_offload

    def _take_packet(self, payload: bytes, received: Received, now: float) -> None:
        link, origin = self._neighbours.by_name.get(payload[:NAME_LEN]), received.address
        if link is None:
            self._drops.count("a packet from no neighbour", now, f"from {origin[0]}")
            return
        if self._clear_packets and not link.is_sealed and not self._clear_packets.accepts(origin[0], now):
            self._drops.count(
                "an unencrypted packet that is not from a trusted host", now, f"from {origin[0]}"
            )
            return
        try:
            frames = link.open(payload)
            if frames is None:
                self._drops.count("a packet that came twice", now, f"from {origin[0]}")
            elif (
                frames[:_BULK_LEN] != self._bulk
                or link is not self._bulk_link
                or not self._tap.extend_latest(frames, FRAME_HEADER_LEN)
            ):
                self._take_frames(link, frames, origin, received.is_checked or link.is_sealed, now)
        except RemoteProtocolError as error:
            self._drops.count("a malformed packet", now, f"{error} from {origin[0]}")

    def _take_frames(self, link: Link, frames: bytes, address: UdpAddress, is_sure: bool, now: float) -> None:
        """The frames of one packet; those before an error in the list count, as with Go routers."""
        at, end = 0, len(frames)
        self._bulk = b""
        while end - at >= FRAME_HEADER_LEN:
            start = at + FRAME_HEADER_LEN
            stop = start + (frames[start - 2] << 8 | frames[start - 1])
            if stop > end:
                raise RemoteProtocolError(f"frame of {stop - start} bytes, {end - start} left")
            port, peers, frame = self._automatic, frames[at : at + 12], frames[start:stop]
            is_alone, at = stop - at == end, stop
            if frame[12:14] == VNI_ETHERTYPE:
                if (unmarked := self._take_marked(peers, frame, now)) is None:
                    continue
                port, frame = unmarked
            plan = port.received_plans.get(link.packed_name + peers + frame[:12])
            if plan is None:
                if len(frame) < ETHERNET_HEADER_LEN:
                    self._drops.count("a frame without a header", now, f"from {address[0]}")
                elif port.mark or not is_special(frame):
                    plan = port.plan_received(link, peers, frame, now)
                elif peers == link.packed_name + self._packed_us:
                    self._outbox.put(SpecialReceived(conn_id=link.conn_id, address=address, frame=frame))
                if plan is None:
                    continue
            verdict = plan.verdict
            if verdict.injects:
                if plan.is_unfinished and is_alone and not verdict.is_flooded and not port.mark:
                    self._bulk, self._bulk_link = frames[:_BULK_LEN], link
                if len(frame) <= port.bridge_mtu + ETHERNET_HEADER_LEN:
                    port.inject(frame, now, is_sure, is_unfinished=plan.is_unfinished)
                else:
                    port.inject_too_large(frame, peers, plan, now)
            if plan.is_unfinished and verdict.is_flooded and port.switch.relays:
                frame = complete_checksum(frame)
            if plan.sends:
                port.send(plan.sends, (frame,), now, is_flooded=verdict.is_flooded)
            elif verdict.awaits is not None:
                port.held.append(HeldBroadcast(verdict.awaits, link.name, frame, now))
            elif verdict.why_dropped:
                port.count_drop(verdict, now)
        if at != end:
            raise RemoteProtocolError(f"{end - at} bytes of trailing garbage")

    def _take_marked(self, peers: bytes, marked: bytes, now: float) -> tuple[NetworkPort, bytes] | None:
        """The isolated network and the frame without its mark; None if it is not to be delivered here."""
        found = unmark_frame(marked)
        if found is None:
            self._drops.count("a frame of an isolated network that is not whole", now)
        elif peers[6:] != self._packed_us:
            self._pass_on(peers, *found, now)
        elif port := self._by_mark.get(found[0]):
            self._written.add(port)
            return port, found[1]
        else:
            self._drops.count("a frame of an isolated network that this host does not have", now)
        return None

    def _pass_on(self, peers: bytes, mark: bytes, frame: bytes, now: float) -> None:
        """A frame for another peer on our route, whether or not this host has its network."""
        source, destination = unpack_peer_name(peers[:6]), unpack_peer_name(peers[6:])
        link = self._neighbours.link_towards(destination)
        if link is None or link.name == source:
            self._drops.count("a frame of an isolated network that nobody can be given", now)
            return
        fitted = link.add(peers, frame, mark, is_flooded=False)
        self._neighbours.busy.add(link)
        if fitted.answer is None:
            if fitted.why_dropped:
                self._drops.count(f"a frame {fitted.why_dropped}", now)
        elif (back := self._neighbours.link_towards(source)) is not None:
            back.add(peers[6:] + peers[:6], fitted.answer, mark, is_flooded=True)
            self._neighbours.busy.add(back)
