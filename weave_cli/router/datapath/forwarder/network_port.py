"""One network in the forwarder: its TAP device, its frame switch, and the frames that pass them.

Frames of an isolated network carry its mark (overlay/vni_header.py), so they cannot reach another network's
device. Decisions of the switch are cached for a second as plans, so most frames cost one dictionary lookup.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.peer_names import PeerName, pack_peer_name, unpack_peer_name
from weave_cli.net.networks import Network
from weave_cli.router.datapath.forwarder.checksum_offload import complete_checksum
from weave_cli.router.datapath.forwarder.fragmentation import fit_frame
from weave_cli.router.datapath.forwarder.frame_switch import FrameDecision, FrameSwitch
from weave_cli.router.datapath.forwarder.neighbour_link import NeighbourLink
from weave_cli.router.datapath.forwarder.neighbours import Neighbours
from weave_cli.router.datapath.forwarder.sleeve_packets import ETHERNET_HEADER_LEN, UNFINISHED
from weave_cli.router.datapath.forwarder.tap import BATCH, Tap
from weave_cli.router.datapath.overlay.vni_header import ETHERTYPE as VNI_ETHERTYPE
from weave_cli.router.datapath.overlay.vni_header import mark_of

log = logging.getLogger(__name__)

#: A longer lifetime would hide that an address is still in use, or has moved.
PLAN_LIFETIME_S: Final = 1.0
_MAX_PLANS: Final = 16384
#: How long a broadcast is held. After that, its sender has repeated it anyway.
HOLD_S: Final = 2.0
_MAX_HELD: Final = 256
#: The kernel floods frames to the TAP device that need no forwarding. Those drops are not logged.
_EXPECTED_DROPS: Final = frozenset({"carried by vxlan", "local destination", "link-local destination"})

SUMMARY_INTERVAL_S: Final = 30.0
#: How often to call `summarise` while there is something to log.
SUMMARY_CHECK_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class Plan:
    """A decision resolved to links.

    `sends`: each link with the packed source and destination peer.
    `to_neighbour`: the only link, if its neighbour is the destination peer.
    `is_unfinished`: received frames lack their checksum.
    """

    decision: FrameDecision
    sends: tuple[tuple[NeighbourLink, bytes], ...] = ()
    to_neighbour: NeighbourLink | None = None
    is_unfinished: bool = False


@dataclass(frozen=True, slots=True)
class HeldBroadcast:
    """A recent broadcast, kept for peers that had no route when it was sent.

    Routes appear up to a second after a connection is established, and not at both ends at once. A lost ARP
    request is repeated only after a second, during which a new container would be unreachable.

    `source` captured the frame and `came_from` sent it here; both are the local peer for local broadcasts.
    `reached`: the peers that had a route when a local broadcast was sent.
    `is_delivered`: the frame was written to our bridge and only needs to be relayed.
    """

    source: PeerName
    came_from: PeerName
    frame: bytes
    since: float
    reached: frozenset[PeerName] = frozenset()
    is_delivered: bool = True


class DropCounter:
    """Logs the first dropped frame for each reason in detail, and later ones as a count."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def count(self, reason: str, now: float, detail: str = "") -> None:
        """Count a drop. `reason` must come from a small set of texts; `detail` may be any text."""
        if now >= self._quiet_until.get(reason, now):
            log.info("dropped %s%s", reason, f": {detail}" if detail else "")
            self._quiet_until[reason] = now + SUMMARY_INTERVAL_S
        else:
            self._counts[reason] += 1

    def summarise(self, now: float) -> None:
        """Log the counts of the reasons whose interval has ended."""
        for reason, until in list(self._quiet_until.items()):
            if now >= until:
                del self._quiet_until[reason]
                if more := self._counts.pop(reason, 0):
                    log.info("dropped %d more in %.0f s: %s", more, SUMMARY_INTERVAL_S, reason)

    @property
    def is_quiet(self) -> bool:
        """Whether there is nothing left to log."""
        return not self._quiet_until


class NetworkPort:
    """Forwards frames between one network's TAP device and the neighbours.

    Frames enter by `capture` and leave by `send` and `inject`. Call `clear_plans` after any change.
    """

    def __init__(
        self, network: Network, us: PeerName, tap: Tap, neighbours: Neighbours, drops: DropCounter
    ) -> None:
        self.vni = network.vni
        self.mark = mark_of(network.vni)
        self.tap = tap
        self.switch = FrameSwitch(us, network)
        #: Read again when plans expire, because the router can change it.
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
            self._update_mtu()
        self.switch.macs.on_wake(now)

    def _update_mtu(self) -> None:
        with suppress(OSError):  # the device is gone, which `capture` detects
            self.bridge_mtu = self.tap.read_mtu()

    def capture(self, now: float) -> None:
        """Forward frames from the bridge to other hosts. Raises OSError if the TAP device is gone."""
        count = 0
        mark_len = len(self.mark)
        while count < BATCH:
            try:
                frames, is_unfinished = self.tap.read()
            except BlockingIOError:
                break
            count += len(frames)
            frame = frames[0]
            if frame[12:14] == VNI_ETHERTYPE and not mark_len:
                self._drops.count("a frame with a forged isolated network mark", now)
                continue
            plan = self._captured_plans.get(frame[:12]) or self._plan_captured(frame, now)
            if not plan.sends and not plan.decision.is_flooded:
                self.count_drop(plan.decision, now)
                continue
            if is_unfinished:
                link = plan.to_neighbour
                if link and link.takes_unfinished(len(frame) + mark_len) and not plan.decision.by_vxlan:
                    if not mark_len and link.add_segments(link.unfinished_peers, frames):
                        self._neighbours.busy.add(link)
                    else:
                        self.send(((link, link.unfinished_peers),), frames, now)
                    continue
                frames = [complete_checksum(segment) for segment in frames]
            if plan.decision.by_vxlan:
                for link, _ in plan.sends:
                    link.add_for_vxlan(frames)
                    self._neighbours.busy.add(link)
                continue
            self.send(plan.sends, frames, now, is_flooded=plan.decision.is_flooded)
            if frame[0] & 1 and self.switch.relays:
                reached = self._neighbours.reachable
                self.held.append(HeldBroadcast(self._us, self._us, frames[0], now, reached))

    def _plan_captured(self, frame: bytes, now: float) -> Plan:
        if len(frame) < ETHERNET_HEADER_LEN:
            return Plan(FrameDecision(drop_reason="a frame without a header"))
        plan = self._make_plan(self.switch.captured(frame[:6], frame[6:12], now))
        return self._cache_plan(self._captured_plans, frame[:12], plan, now)

    def plan_received(self, link: NeighbourLink, peers: bytes, frame: bytes, now: float) -> Plan | None:
        """Plan a received frame; None for a broadcast that is held until its source has a route."""
        source = unpack_peer_name(peers[:6])
        destination = unpack_peer_name(peers[6:])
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
        decision = self.switch.received(link.name, source, destination, frame[:12], now)
        if self.switch.macs.find(frame[6:12]) != former_peer:
            self._captured_plans.clear()
        plan = self._make_plan(decision, is_unfinished=is_unfinished)
        if decision.awaits is not None or frame[:12] == bytes(12):
            # Not cached: special frames have the same addresses, and replies change the decision.
            return plan
        return self._cache_plan(self.received_plans, link.packed_name + peers + frame[:12], plan, now)

    def _make_plan(self, decision: FrameDecision, *, is_unfinished: bool = False) -> Plan:
        """The plan for a decision; copies to neighbours without a known address are omitted."""
        sends = tuple(
            (link, pack_peer_name(copy.source) + pack_peer_name(copy.destination))
            for copy in decision.copies
            if (link := self._neighbours.link_to(copy.next_hop)) is not None
        )
        to_neighbour = None
        if len(sends) == 1 and not decision.is_flooded and sends[0][1] == sends[0][0].special_peers:
            to_neighbour = sends[0][0]
        return Plan(decision, sends, to_neighbour, is_unfinished)

    def _cache_plan(self, plans: dict[bytes, Plan], key: bytes, plan: Plan, now: float) -> Plan:
        if len(plans) >= _MAX_PLANS:
            plans.clear()
        plans[key] = plan
        if self.plans_expire_at is None:
            self.plans_expire_at = now + PLAN_LIFETIME_S
        return plan

    def send(
        self,
        sends: Iterable[tuple[NeighbourLink, bytes]],
        frames: Sequence[bytes],
        now: float,
        *,
        is_flooded: bool = False,
    ) -> None:
        """Send frames that have the same MAC addresses over each link, with that link's packed peers."""
        for link, peers in sends:
            self._neighbours.busy.add(link)
            for frame in frames:
                fitted = link.add(peers, frame, self.mark, is_flooded=is_flooded)
                if fitted.icmp_reply is not None:
                    # The remaining frames are as large, and one reply is enough.
                    self._send_icmp_reply(peers, fitted.icmp_reply, now)
                    break
                if fitted.drop_reason:
                    self._drops.count(f"a frame {fitted.drop_reason}", now)

    def _forward(self, decision: FrameDecision, frame: bytes, now: float) -> None:
        """Send a frame without caching a plan."""
        sends = self._make_plan(decision).sends
        self.send(sends, (frame,), now, is_flooded=decision.is_flooded)

    def _send_icmp_reply(self, peers: bytes, reply: bytes, now: float) -> None:
        """Deliver an ICMP reply as if it came from the frame's destination peer."""
        source = unpack_peer_name(peers[6:])
        destination = unpack_peer_name(peers[:6])
        if destination == self._us:
            self.inject(reply, now)
        elif source == self._us:
            self._forward(self.switch.captured(reply[:6], reply[6:12], now), reply, now)
        else:
            decision = self.switch.received(source, source, destination, reply[:12], now)
            self._forward(decision, reply, now)

    def release_held(self, now: float) -> None:
        """Retry the held broadcasts after the routes have changed."""
        recent = [held for held in self.held if now - held.since < HOLD_S]
        self.held.clear()
        for held in recent:
            if held.source == self._us:
                self._repeat(held, now)
            elif held.is_delivered:
                self._relay(held, self.switch.relayed(held.source, held.came_from), now)
            elif self.switch.is_known(held.source):
                macs = held.frame[:12]
                decision = self.switch.received(held.came_from, held.source, self._us, macs, now)
                if decision.injects:
                    self.inject(held.frame, now)
                self._relay(replace(held, is_delivered=True), decision, now)
            else:
                self.held.append(held)

    def _repeat(self, held: HeldBroadcast, now: float) -> None:
        """Send a local broadcast to the neighbours that it could not reach before."""
        reachable = self._neighbours.reachable
        if not reachable <= held.reached:
            decision = self.switch.captured(held.frame[:6], held.frame[6:12], now)
            copies = tuple(copy for copy in decision.copies if copy.next_hop not in held.reached)
            self._forward(replace(decision, copies=copies), held.frame, now)
        self.held.append(replace(held, reached=held.reached | reachable))

    def _relay(self, held: HeldBroadcast, decision: FrameDecision, now: float) -> None:
        if decision.awaits is not None:
            self.held.append(held)
        else:
            self._forward(decision, held.frame, now)

    def inject(
        self, frame: bytes, now: float, is_verified: bool = False, *, is_unfinished: bool = False
    ) -> None:
        """Write a frame to the bridge. `is_verified`: its packet was authenticated or had a checksum."""
        try:
            if is_verified or is_unfinished:
                self.tap.write_joined(frame, is_unfinished=is_unfinished)
            else:
                self.tap.write(frame)
        except OSError as error:
            self._drops.count("a frame that the TAP device rejected", now, error.strerror or "")

    def inject_too_large(self, frame: bytes, peers: bytes, plan: Plan, now: float) -> None:
        """Fragment or reject a frame above the bridge's MTU, which the bridge would silently drop.

        Containers of Go routers can have a larger MTU than ours.
        """
        if plan.is_unfinished:
            frame = complete_checksum(frame)
        is_flooded = plan.decision.is_flooded
        fitted = fit_frame(frame, mtu=self.bridge_mtu, fragments_pass=False, is_flooded=is_flooded)
        if fitted.icmp_reply is not None:
            # The sender remembers the reported MTU for ten minutes, so it must not be an outdated one.
            self._update_mtu()
            fitted = fit_frame(frame, mtu=self.bridge_mtu, fragments_pass=False, is_flooded=is_flooded)
        for fragment in fitted.frames:
            self.inject(fragment, now)
        if fitted.icmp_reply is not None:
            self._send_icmp_reply(peers, fitted.icmp_reply, now)
        elif fitted.drop_reason:  # no ICMP reply is allowed, and a guest with a larger MTU may accept it
            self.inject(frame, now)

    def count_drop(self, decision: FrameDecision, now: float) -> None:
        if decision.drop_reason and decision.drop_reason not in _EXPECTED_DROPS:
            self._drops.count(f"a frame: {decision.drop_reason}", now)
