"""Forwards frames between the bridge and the neighbours: the inner loop of the forwarder.

Input is handled in batches, so that output can be packed and sent together.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.net.addresses import Cidr, is_in_subnets
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.router.datapath.forwarder.checksum_offload import complete_checksum
from weave_cli.router.datapath.forwarder.local_address import read_local_ip
from weave_cli.router.datapath.forwarder.messages import (
    ForgetIsolatedNetwork,
    ForgetNeighbour,
    MacWithdrawn,
    Message,
    SendSpecial,
    SetBroadcast,
    SetIsolatedNetwork,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
)
from weave_cli.router.datapath.forwarder.neighbour_link import NeighbourLink
from weave_cli.router.datapath.forwarder.neighbours import Neighbours
from weave_cli.router.datapath.forwarder.network_port import (
    SUMMARY_CHECK_S,
    DropCounter,
    HeldBroadcast,
    NetworkPort,
)
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    ETHERNET_HEADER_LEN,
    FRAME_HEADER_LEN,
    NAME_LEN,
    is_special,
)
from weave_cli.router.datapath.forwarder.sockets import Outbox, PacketSocket, Received
from weave_cli.router.datapath.forwarder.tap import BATCH, Tap
from weave_cli.router.datapath.overlay.vni_header import ETHERTYPE as VNI_ETHERTYPE
from weave_cli.router.datapath.overlay.vni_header import mark_of, unmark_frame

log = logging.getLogger(__name__)

#: The frame header, and the frame up to its TCP sequence number.
_BULK_LEN: Final = FRAME_HEADER_LEN + 38

#: How long a result is cached: the host's own addresses may change.
_CACHE_LIFETIME_S: Final = 10.0
_MAX_CACHED: Final = 1024


class CleartextFilter:
    """Decides whether to accept an unencrypted packet when a password is set.

    Anyone can send such a packet with a peer's name. It is accepted from trusted subnets, but not from this
    host, where any local user could send it.
    """

    def __init__(self, trusted_subnets: tuple[Cidr, ...], is_own: Callable[[str], bool]) -> None:
        self._trusted_subnets = trusted_subnets
        self._is_own = is_own
        self._accepted: dict[str, bool] = {}
        self._expires_at = 0.0

    def accepts(self, ip: str, now: float) -> bool:
        if now >= self._expires_at or len(self._accepted) >= _MAX_CACHED:
            self._accepted.clear()
            self._expires_at = now + _CACHE_LIFETIME_S
        accepted = self._accepted.get(ip)
        if accepted is None:
            accepted = is_in_subnets(ip, self._trusted_subnets) and not self._is_own(ip)
            self._accepted[ip] = accepted
        return accepted


class FrameForwarder:
    """The state of the forwarder."""

    def __init__(
        self,
        us: PeerName,
        tap: Tap,
        packets: PacketSocket,
        outbox: Outbox,
        open_port: Callable[[int], Tap],
        cleartext_filter: CleartextFilter | None,
    ) -> None:
        """Create a forwarder with the port of the automatic network.

        `open_port` wraps the TAP descriptor of an isolated network.

        `cleartext_filter` is None if there is no password, so that all packets are unencrypted.
        """
        self._clear_packets = cleartext_filter
        self._us = us
        self._packed_us = pack_peer_name(us)
        self._tap = tap
        self._packets = packets
        self._outbox = outbox
        self._open_port = open_port
        self._neighbours = Neighbours(us, packets, outbox)
        self._routes = SetRoutes(unicast={}, broadcast=())
        self._has_offload = False
        #: The prefix of packets that continue the TCP transfer of the previous packet in this batch.
        self._bulk = b""
        self._bulk_link: NeighbourLink | None = None
        self._drops = DropCounter()
        self._next_summary: float | None = None
        self._automatic = NetworkPort(AUTOMATIC, us, tap, self._neighbours, self._drops)
        self._by_mark = {self._automatic.mark: self._automatic}
        #: By TAP file descriptor.
        self.ports = {tap.fd: self._automatic}
        #: Ports that were written to in this batch.
        self._written: set[NetworkPort] = set()

    def handle_message(self, message: Message, now: float, descriptor: int | None = None) -> None:
        """Apply a message from the router, with the descriptor that came with it."""
        match message:
            case SetIsolatedNetwork(vni=vni, members=members):
                if descriptor is not None:
                    self._add_network(vni, descriptor)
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
                self._apply_neighbours()
            case ForgetNeighbour(conn_id=conn_id):
                self._neighbours.forget(conn_id)
                self._apply_neighbours()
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
                self._neighbours.send_special(message, now)
            case _:
                raise ValueError(f"unexpected message from the router: {message}")

    def capture(self, descriptor: int, now: float) -> None:
        """Read from a TAP device. Raises OSError if the automatic network's device is gone."""
        port = self.ports[descriptor]
        try:
            port.capture(now)
        except OSError as error:
            if port is self._automatic:
                raise
            # The router recreates the device and sends the new descriptor.
            log.warning("the TAP device of isolated network %06x is gone: %s", port.vni, error.strerror)
            self._forget_network(port.vni)

    def receive(self, now: float) -> None:
        """Read packets from the UDP socket, and deliver or relay their frames."""
        count = 0
        self._bulk = b""
        while count < BATCH:
            try:
                received = self._packets.receive()
            except BlockingIOError:
                break
            except OSError as error:
                self._drops.count("a packet after a socket error", now, error.strerror or "")
                break
            data = received.data
            size = received.size or 1
            count += max(1, len(data) // size)
            for start in range(0, len(data), size):
                self._handle_packet(data[start : start + size], received, now)
        self._written.add(self._automatic)
        while self._written:
            try:
                self._written.pop().tap.flush()
            except OSError as error:
                self._drops.count("a frame that the TAP device rejected", now, error.strerror or "")

    def flush(self, now: float) -> None:
        self._neighbours.flush(now)
        for port in self.ports.values():
            while (event := port.switch.next_event()) is not None:
                self._outbox.put(event)
        if self._next_summary is None and not self._drops.is_quiet:
            self._next_summary = now + SUMMARY_CHECK_S

    def next_wake(self) -> float | None:
        wakes = [self._next_summary]
        for port in self.ports.values():
            wakes += (port.plans_expire_at, port.switch.macs.next_wake())
        return min(filter(None, wakes), default=None)

    def on_wake(self, now: float) -> None:
        """Expire cached plans and MAC addresses, and log drop counts."""
        for port in self.ports.values():
            port.on_wake(now)
        if self._next_summary is not None and now >= self._next_summary:
            self._drops.summarise(now)
            self._next_summary = None if self._drops.is_quiet else now + SUMMARY_CHECK_S

    def _add_network(self, vni: int, descriptor: int) -> None:
        self._forget_network(vni)
        try:
            tap = self._open_port(descriptor)
            port = NetworkPort(Network(vni), self._us, tap, self._neighbours, self._drops)
        except OSError as error:
            log.warning("the TAP device of isolated network %06x is gone: %s", vni, error.strerror)
            os.close(descriptor)
            return
        self.ports[tap.fd] = self._by_mark[port.mark] = port
        port.switch.set_routes(self._routes.unicast, self._routes.broadcast)
        port.switch.set_vxlan_mode(self._neighbours.vxlan_mode)
        tap.set_offload(self._has_offload)

    def _forget_network(self, vni: int) -> None:
        if vni != AUTOMATIC.vni and (port := self._by_mark.pop(mark_of(vni), None)):
            del self.ports[port.tap.fd]
            port.tap.close()

    def _apply_neighbours(self) -> None:
        vxlan_mode = self._neighbours.vxlan_mode
        has_offload = self._neighbours.complete_checksums
        for port in self.ports.values():
            port.switch.set_vxlan_mode(vxlan_mode)
            port.clear_plans()
            if has_offload != self._has_offload:
                port.tap.set_offload(has_offload)
        self._has_offload = has_offload

    def _handle_packet(self, payload: bytes, received: Received, now: float) -> None:
        link = self._neighbours.by_name.get(payload[:NAME_LEN])
        origin = received.address
        if link is None:
            self._drops.count("a packet from an unknown neighbour", now, f"from {origin[0]}")
            return
        if self._clear_packets and not link.is_sealed and not self._clear_packets.accepts(origin[0], now):
            self._drops.count("an unencrypted packet from an untrusted host", now, f"from {origin[0]}")
            return
        try:
            frames = link.open(payload)
            if frames is None:
                self._drops.count("a replayed packet", now, f"from {origin[0]}")
            elif (
                frames[:_BULK_LEN] != self._bulk
                or link is not self._bulk_link
                or not self._tap.extend_latest(frames, FRAME_HEADER_LEN)
            ):
                self._handle_frames(link, frames, received, now)
        except RemoteProtocolError as error:
            self._drops.count("a malformed packet", now, f"{error} from {origin[0]}")

    def _handle_frames(self, link: NeighbourLink, frames: bytes, received: Received, now: float) -> None:
        """Handle the frames of one packet. As in Go routers, frames before a parse error are delivered."""
        is_verified = received.is_checked or link.is_sealed
        at = 0
        end = len(frames)
        self._bulk = b""
        while end - at >= FRAME_HEADER_LEN:
            start = at + FRAME_HEADER_LEN
            stop = start + (frames[start - 2] << 8 | frames[start - 1])
            if stop > end:
                raise RemoteProtocolError(f"frame of {stop - start} bytes, {end - start} left")
            port = self._automatic
            peers = frames[at : at + 12]
            frame = frames[start:stop]
            is_alone = stop - at == end
            at = stop
            if frame[12:14] == VNI_ETHERTYPE:
                if (unmarked := self._handle_marked(peers, frame, now)) is None:
                    continue
                port, frame = unmarked
            plan = port.received_plans.get(link.packed_name + peers + frame[:12])
            if plan is None:
                if len(frame) < ETHERNET_HEADER_LEN:
                    self._drops.count("a frame without a header", now, f"from {received.address[0]}")
                elif port.mark or not is_special(frame):
                    plan = port.plan_received(link, peers, frame, now)
                elif peers == link.packed_name + self._packed_us:
                    self._report_special(link, frame, received)
                if plan is None:
                    continue
            decision = plan.decision
            if decision.injects:
                if plan.is_unfinished and is_alone and not decision.is_flooded and not port.mark:
                    self._bulk = frames[:_BULK_LEN]
                    self._bulk_link = link
                if len(frame) <= port.bridge_mtu + ETHERNET_HEADER_LEN:
                    port.inject(frame, now, is_verified, is_unfinished=plan.is_unfinished)
                else:
                    port.inject_too_large(frame, peers, plan, now)
            if plan.is_unfinished and decision.is_flooded and port.switch.relays:
                frame = complete_checksum(frame)
            if plan.sends:
                port.send(plan.sends, (frame,), now, is_flooded=decision.is_flooded)
            elif decision.awaits is not None:
                port.held.append(HeldBroadcast(decision.awaits, link.name, frame, now))
            elif decision.drop_reason:
                port.count_drop(decision, now)
        if at != end:
            raise RemoteProtocolError(f"{end - at} bytes of trailing garbage")

    def _report_special(self, link: NeighbourLink, frame: bytes, received: Received) -> None:
        local_ip = read_local_ip(received.packet_info)
        self._outbox.put(
            SpecialReceived(conn_id=link.conn_id, address=received.address, local_ip=local_ip, frame=frame)
        )

    def _handle_marked(self, peers: bytes, marked: bytes, now: float) -> tuple[NetworkPort, bytes] | None:
        """Return the port and the unmarked frame; None if the frame was relayed or dropped."""
        parsed = unmark_frame(marked)
        if parsed is None:
            self._drops.count("a truncated frame of an isolated network", now)
        elif peers[6:] != self._packed_us:
            self._relay_marked(peers, *parsed, now)
        elif port := self._by_mark.get(parsed[0]):
            self._written.add(port)
            return port, parsed[1]
        else:
            self._drops.count("a frame of an isolated network that this host does not have", now)
        return None

    def _relay_marked(self, peers: bytes, mark: bytes, frame: bytes, now: float) -> None:
        """Relay a frame to another peer, whether or not this host has the frame's network."""
        source = unpack_peer_name(peers[:6])
        destination = unpack_peer_name(peers[6:])
        link = self._neighbours.link_towards(destination)
        if link is None or link.name == source:
            self._drops.count("a frame of an isolated network with no route to its peer", now)
            return
        fitted = link.add(peers, frame, mark, is_flooded=False)
        self._neighbours.busy.add(link)
        if fitted.icmp_reply is None:
            if fitted.drop_reason:
                self._drops.count(f"a frame {fitted.drop_reason}", now)
        elif (back := self._neighbours.link_towards(source)) is not None:
            back.add(peers[6:] + peers[:6], fitted.icmp_reply, mark, is_flooded=True)
            self._neighbours.busy.add(back)
