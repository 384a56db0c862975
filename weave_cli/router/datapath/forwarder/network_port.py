"""One network in the sleeve process: its TAP device, its frame switch, and the frames between them.

Frames of an isolated network travel with its mark (overlay/vni_header.py), so none reaches another network's
device. Decisions of the switch are cached for a second as plans, so most frames cost one dictionary lookup.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.net.networks import Network
from weave_cli.router.datapath.forwarder.checksum_offload import complete_checksum
from weave_cli.router.datapath.forwarder.drops import DropCounter
from weave_cli.router.datapath.forwarder.fragmentation import fit_frame
from weave_cli.router.datapath.forwarder.frame_switch import FrameSwitch, Verdict
from weave_cli.router.datapath.forwarder.neighbour_link import Link
from weave_cli.router.datapath.forwarder.neighbours import Neighbours
from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN, UNFINISHED
from weave_cli.router.datapath.forwarder.tap import BATCH, Tap
from weave_cli.router.datapath.overlay.vni_header import ETHERTYPE as VNI_ETHERTYPE
from weave_cli.router.datapath.overlay.vni_header import mark_of

#: Older decisions would hide that an address is still in use, or has moved.
PLAN_LIFETIME_S: Final = 1.0
_MAX_PLANS: Final = 16384
#: After this time, the sender of a broadcast has repeated it.
HOLD_S: Final = 2.0
_MAX_HELD: Final = 256
_EXPECTED: Final = frozenset({"carried by vxlan", "for a container of this host", "for the next bridge only"})


@dataclass(frozen=True, slots=True)
class Plan:
    """What happens to a frame. `sends`: links, and the packed source and destination peer.

    `to_neighbour`: the only link, if it leads to the peer that delivers the frame. `is_unfinished`: received
    frames lack their checksum.
    """

    verdict: Verdict
    sends: tuple[tuple[Link, bytes], ...] = ()
    to_neighbour: Link | None = None
    is_unfinished: bool = False


@dataclass(frozen=True, slots=True)
class HeldBroadcast:
    """A broadcast of the last moments, kept for peers to which no route led when it was sent.

    Routes follow a moment after a connection is established, up to a second in a large mesh, and not at both
    ends at once. A lost ARP request is repeated after a second, and for so long a new container would be
    unreachable.

    `source` captured it, `came_from` is the neighbour that sent it; both are us for our own.

    `reached`: peers that had a route when we sent our own one. `is_delivered`: it has reached our bridge, and
    only waits to be relayed.
    """

    source: PeerName
    came_from: PeerName
    frame: bytes
    since: float
    reached: frozenset[PeerName] = frozenset()
    is_delivered: bool = True


class NetworkPort:
    """Frames come by `capture`, and leave by `send` and `inject`. Call `clear_plans` after any change."""

    def __init__(
        self, network: Network, us: PeerName, tap: Tap, neighbours: Neighbours, drops: DropCounter
    ) -> None:
        self.vni = network.vni
        self.mark = mark_of(network.vni)
        self.tap = tap
        self.switch = FrameSwitch(us, relays=network.relays)
        #: What the bridge passes on; read again when plans expire, as the router can change it.
        self.bridge_mtu = tap.read_mtu()
        self.held: deque[HeldBroadcast] = deque(maxlen=_MAX_HELD)
        #: By neighbour, source and destination peer, and MAC addresses.
        self.received_plans: dict[bytes, Plan] = {}
        #: By MAC addresses.
        self._captured_plans: dict[bytes, Plan] = {}
        self.plans_expire_at: float | None = None
        self._us = us
        self._neighbours = neighbours
        self._drops = drops

    def clear_plans(self) -> None:
        self._captured_plans.clear()
        self.received_plans.clear()
        self.plans_expire_at = None

    def on_wake(self, now: float) -> None:
        if self.plans_expire_at is not None and now >= self.plans_expire_at:
            self.clear_plans()
            with suppress(OSError):  # the device is gone, which `capture` finds out
                self.bridge_mtu = self.tap.read_mtu()
        self.switch.macs.on_wake(now)

    def capture(self, now: float) -> None:
        """Send what the bridge has for other hosts. Raises OSError if the TAP device is gone."""
        taken, mark_len = 0, len(self.mark)
        while taken < BATCH:
            try:
                frames, is_unfinished = self.tap.read()
            except BlockingIOError:
                break
            taken += len(frames)
            frame = frames[0]
            if frame[12:14] == VNI_ETHERTYPE and not mark_len:
                self._drops.count("a frame that a container marked as one of an isolated network", now)
                continue
            plan = self._captured_plans.get(frame[:12]) or self._plan_captured(frame, now)
            if not plan.sends and not plan.verdict.is_flooded:
                self.count_drop(plan.verdict, now)
                continue
            if is_unfinished:
                link = plan.to_neighbour
                if link and link.takes_unfinished(len(frame) + mark_len) and not plan.verdict.by_vxlan:
                    if not mark_len and link.add_segments(link.unfinished_peers, frames):
                        self._neighbours.busy.add(link)
                    else:
                        self.send(((link, link.unfinished_peers),), frames, now)
                    continue
                frames = [complete_checksum(one) for one in frames]
            if plan.verdict.by_vxlan:
                for link, _ in plan.sends:
                    link.add_for_vxlan(frames)
                    self._neighbours.busy.add(link)
                continue
            self.send(plan.sends, frames, now, is_flooded=plan.verdict.is_flooded)
            if frame[0] & 1 and self.switch.relays:
                reached = self._neighbours.reachable
                self.held.append(HeldBroadcast(self._us, self._us, frames[0], now, reached))

    def _plan_captured(self, frame: bytes, now: float) -> Plan:
        if len(frame) < ETHERNET_HEADER_LEN:
            return Plan(Verdict(why_dropped="a frame without a header"))
        plan = self._make_plan(self.switch.captured(frame[:6], frame[6:12], now))
        return self._keep(self._captured_plans, frame[:12], plan, now)

    def plan_received(self, link: Link, peers: bytes, frame: bytes, now: float) -> Plan | None:
        """None for a broadcast that has to wait for a route to its source."""
        source, destination = unpack_peer_name(peers[:6]), unpack_peer_name(peers[6:])
        if is_unfinished := peers[:6] == UNFINISHED and destination == self._us:
            source = link.name
        if (
            self.switch.relays
            and destination == self._us
            and frame[0] & 1
            and not self.switch.is_known(source)
        ):
            self.held.append(HeldBroadcast(source, link.name, frame, now, is_delivered=False))
            return None
        former_peer = self.switch.macs.find(frame[6:12])
        verdict = self.switch.received(link.name, source, destination, frame[:12], now)
        if self.switch.macs.find(frame[6:12]) != former_peer:
            self._captured_plans.clear()
        plan = self._make_plan(verdict, is_unfinished=is_unfinished)
        if verdict.awaits is not None or frame[:12] == bytes(12):
            # Not cached: special frames have the same addresses, and replies change the decision.
            return plan
        return self._keep(self.received_plans, link.packed_name + peers + frame[:12], plan, now)

    def _make_plan(self, verdict: Verdict, *, is_unfinished: bool = False) -> Plan:
        """The plan for a verdict; copies to neighbours without a known address are omitted."""
        sends = tuple(
            (link, pack_peer_name(copy.source) + pack_peer_name(copy.destination))
            for copy in verdict.copies
            if (link := self._neighbours.link_to(copy.next_hop)) is not None
        )
        to_neighbour = None
        if len(sends) == 1 and not verdict.is_flooded and sends[0][1] == sends[0][0].special_peers:
            to_neighbour = sends[0][0]
        return Plan(verdict, sends, to_neighbour, is_unfinished)

    def _keep(self, plans: dict[bytes, Plan], key: bytes, plan: Plan, now: float) -> Plan:
        if len(plans) >= _MAX_PLANS:
            plans.clear()
        plans[key] = plan
        if self.plans_expire_at is None:
            self.plans_expire_at = now + PLAN_LIFETIME_S
        return plan

    def send(
        self,
        sends: Iterable[tuple[Link, bytes]],
        frames: Sequence[bytes],
        now: float,
        *,
        is_flooded: bool = False,
    ) -> None:
        """Send frames with the same addresses by these links; with each link its packed peers."""
        for link, peers in sends:
            self._neighbours.busy.add(link)
            for frame in frames:
                fitted = link.add(peers, frame, self.mark, is_flooded=is_flooded)
                if fitted.answer is not None:
                    # the next ones are as large, and one answer is enough
                    self._answer(peers, fitted.answer, now)
                    break
                if fitted.why_dropped:
                    self._drops.count(f"a frame {fitted.why_dropped}", now)

    def _forward(self, verdict: Verdict, frame: bytes, now: float) -> None:
        """Send a frame whose addresses need no cached plan."""
        sends = self._make_plan(verdict).sends
        self.send(sends, (frame,), now, is_flooded=verdict.is_flooded)

    def _answer(self, peers: bytes, answer: bytes, now: float) -> None:
        """Deliver a reply as if it came from the peer that the frame was for."""
        source, destination = unpack_peer_name(peers[6:]), unpack_peer_name(peers[:6])
        if destination == self._us:
            self.inject(answer, now)
        elif source == self._us:
            self._forward(self.switch.captured(answer[:6], answer[6:12], now), answer, now)
        else:
            verdict = self.switch.received(source, source, destination, answer[:12], now)
            self._forward(verdict, answer, now)

    def release_held(self, now: float) -> None:
        """Routes have changed: try broadcasts again that lacked one."""
        recent = [held for held in self.held if now - held.since < HOLD_S]
        self.held.clear()
        for held in recent:
            if held.source == self._us:
                self._repeat(held, now)
            elif held.is_delivered:
                self._relay(held, self.switch.relayed(held.source, held.came_from), now)
            elif self.switch.is_known(held.source):
                macs = held.frame[:12]
                verdict = self.switch.received(held.came_from, held.source, self._us, macs, now)
                if verdict.injects:
                    self.inject(held.frame, now)
                self._relay(replace(held, is_delivered=True), verdict, now)
            else:
                self.held.append(held)

    def _repeat(self, held: HeldBroadcast, now: float) -> None:
        """Send a broadcast of ours to neighbours that it could not reach before."""
        reachable = self._neighbours.reachable
        if not reachable <= held.reached:
            verdict = self.switch.captured(held.frame[:6], held.frame[6:12], now)
            copies = tuple(copy for copy in verdict.copies if copy.next_hop not in held.reached)
            self._forward(replace(verdict, copies=copies), held.frame, now)
        self.held.append(replace(held, reached=held.reached | reachable))

    def _relay(self, held: HeldBroadcast, verdict: Verdict, now: float) -> None:
        if verdict.awaits is not None:
            self.held.append(held)
        else:
            self._forward(verdict, held.frame, now)

    def inject(self, frame: bytes, now: float, is_sure: bool = False, *, is_unfinished: bool = False) -> None:
        """Write a frame to the bridge; `is_sure`: its content was verified."""
        try:
            if is_sure or is_unfinished:
                self.tap.write_joined(frame, is_unfinished=is_unfinished)
            else:
                self.tap.write(frame)
        except OSError as error:
            self._drops.count("a frame that the TAP device refused", now, error.strerror or "")

    def inject_too_large(self, frame: bytes, peers: bytes, plan: Plan, now: float) -> None:
        """Do what the bridge does not: it drops frames above its MTU without a word.

        Containers of Go routers can have a larger MTU than ours.
        """
        if plan.is_unfinished:
            frame = complete_checksum(frame)
        is_flooded = plan.verdict.is_flooded
        fitted = fit_frame(frame, mtu=self.bridge_mtu, fragments_pass=False, is_flooded=is_flooded)
        for one in fitted.frames:
            self.inject(one, now)
        if fitted.answer is not None:
            self._answer(peers, fitted.answer, now)
        elif fitted.why_dropped:  # nobody can be told, and a guest with a larger MTU may take it
            self.inject(frame, now)

    def count_drop(self, verdict: Verdict, now: float) -> None:
        """The kernel floods frames to us that are not for us: those are not worth a log line."""
        if verdict.why_dropped and verdict.why_dropped not in _EXPECTED:
            self._drops.count(f"a frame: {verdict.why_dropped}", now)
