"""Overlay `vxlan`: the kernel carries the frames, and heartbeats prove that they get through. No I/O.

How it works. A host has one VXLAN device for each network, however many peers there are:

    ip link add weave-vxlan type vxlan id 0x776576 dstport 6784 learning
    ip link set weave-vxlan master weave up
    bridge link set dev weave-vxlan isolated on

A peer at address HOST is three kinds of forwarding entries (forwarding.py plans them):

1. When the connection begins, one for the MAC address of the peer's own device, which follows from its name.
   Heartbeats are sent to that address, so they take the way of containers' frames:

       bridge fdb replace DEVICE_MAC dev weave-vxlan dst HOST self permanent

2. When one of our heartbeats was acknowledged over TCP and one of the peer's has arrived, the path is
   established, and the peer gets a copy of broadcasts and of frames for unknown addresses:

       bridge fdb append 00:00:00:00:00:00 dev weave-vxlan dst HOST self permanent

3. The kernel learns the addresses of the peer's containers from their frames. There are no routes and no ARP
   entries; `bridge fdb show dev weave-vxlan` has all there is:

       CONTAINER_MAC dst HOST self

A path that does not work, or falls silent, is held: entries 2 and 3 go, and another overlay takes over.
Heartbeats continue less often, so the path is used again soon after somebody opened the port.

On a working path, heartbeats of the overlay's MTU look for a path MTU black hole (vxlan_path_mtu.py). If
there is one in either direction, both ends stop using the path: otherwise one end would teach the other one's
kernel to answer that way.

Each end tells the other how long it would like the interval of a working path to be (heartbeat_pace.py), and
both use the shorter one.

The end that starts later is heard by the other one, which answers at once. So first heartbeats need not be
frequent, and hundreds of connections can start together. See docs/protocol/overlay.md#vxlan.
"""

from __future__ import annotations

import logging
import random
from collections import deque
from dataclasses import dataclass
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.net.overlays import VXLAN_OVERHEAD
from weave_cli.router.datapath.overlay.heartbeat_pace import LONGEST_INTERVAL_S, SHORTEST_INTERVAL_S, Latency
from weave_cli.router.datapath.overlay.interface import (
    BlackHole,
    ControlReady,
    Established,
    Held,
    IntervalChanged,
    Neighbour,
    PathMtuChanged,
)
from weave_cli.router.datapath.vxlan.heartbeat import (
    ETHERNET_HEADER_LEN,
    Heartbeat,
    HeartbeatKind,
    decode_acknowledgement,
    encode_acknowledgement,
    encode_heartbeat,
)
from weave_cli.router.datapath.vxlan.path_mtu import PathMtuMonitor

log = logging.getLogger(__name__)

VXLAN: Final = "vxlan"


SUB_TAG_ACKNOWLEDGED: Final = 0
SUB_TAG_LOSES_LARGE: Final = 1
#: 2 is that of WireGuard's keys.
SUB_TAG_INTERVAL: Final = 3

FIRST_INTERVAL_S: Final = 0.2
LONGEST_FIRST_INTERVAL_S: Final = 1.0
#: How long to wait for an acknowledgement before answering a first heartbeat with another one of ours.
PATIENCE_S: Final = 0.05
#: While the last heartbeat is not acknowledged: some loss should not look like a dead path.
RETRY_INTERVAL_S: Final = 0.5
PROOF_TIMEOUT_S: Final = 5.0
#: Intervals vary by this share, so that hundreds of connections do not send at once.
_JITTER: Final = 0.1
#: How long an overdue heartbeat or acknowledgement is waited for; at least a quarter of the interval.
GRACE_S: Final = 2.5
#: A router that wakes later than this was kept from running: what it waits for may be there, unread.
_LATE_S: Final = 1.5
#: While the path is held and nobody answers.
HELD_INTERVAL_S: Final = 5.0
#: While a held path answers again. It is used after it worked for PROBATION_S.
PROBATION_INTERVAL_S: Final = 1.0
PROBATION_S: Final = 3.0
#: While large heartbeats get lost and the reason is not known yet.
DOUBT_INTERVAL_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class HeartbeatReady:
    """A frame to send to the neighbour, in the way that its kind requires."""

    kind: HeartbeatKind
    frame: bytes


VxlanEvent = Established | BlackHole | Held | ControlReady | PathMtuChanged | HeartbeatReady | IntervalChanged


class VxlanConnection:
    """Whether the path to one neighbour works. Reports Established, BlackHole and Held, in any order."""

    def __init__(
        self,
        neighbour: Neighbour,
        *,
        us: PeerName,
        mtu: int,
        rng: random.Random,
        overlay: str = VXLAN,
        latency: Latency | None = None,
    ) -> None:
        """`overlay`: `wireguard` if VXLAN passes through that, where `neighbour` listens then."""
        self.neighbour = neighbour
        self._overlay = overlay
        self._us = us
        self._mtu = mtu
        self._rng = rng
        self._events: deque[VxlanEvent] = deque()
        self._latency = latency or Latency()
        self._number = 0
        #: Numbers and times of the latest heartbeats since one was acknowledged.
        self._unanswered: deque[tuple[int, float]] = deque(maxlen=32)
        self._first_interval_s = FIRST_INTERVAL_S
        #: Intervals of a working path: the one that we want, have asked for, and the neighbour has.
        self._wanted_s = self._ours_s = self._theirs_s = SHORTEST_INTERVAL_S
        self._not_held_before = 0.0
        self._has_overslept = False
        self._started_at: float | None = None
        self._next_beat: float | None = None
        self._beat_at = 0.0
        self._heard_at: float | None = None
        self._acknowledged_at: float | None = None
        self._monitor = PathMtuMonitor(beat_interval_s=SHORTEST_INTERVAL_S)
        self._path_mtu: int | None = None
        self._refusal: str | None = None
        #: What was reported of the path's MTU: to the log, to the neighbour, and as an event.
        self._told_lower_mtu = False
        self._told_black_hole = False
        self._told_reason = ""
        #: Whether the neighbour loses our large frames.
        self._loses_theirs = False
        self._established_at: float | None = None
        self._held_at: float | None = None
        self._good_since: float | None = None

    def start(self, now: float) -> None:
        """Send the first heartbeat; the kernel must have the forwarding entry by now."""
        self._started_at = now
        self._beat(now)

    def want_interval(self, seconds: int, now: float) -> None:
        """Ask for this interval between heartbeats while the path works."""
        self._wanted_s = seconds
        self._follow_interval(now)

    def set_mtu(self, mtu: int) -> None:
        """That of containers has changed."""
        self._mtu = mtu

    def receive_heartbeat(self, heartbeat: Heartbeat, now: float) -> None:
        """A heartbeat with this connection's UID; ignored if it is between other peers."""
        if (heartbeat.sender, heartbeat.destination) != (self.neighbour.name, self._us):
            return
        self._events.append(ControlReady(SUB_TAG_ACKNOWLEDGED, encode_acknowledgement(heartbeat)))
        if heartbeat.kind is not HeartbeatKind.PLAIN:
            return
        is_first = self._heard_at is None
        self._heard_at = now
        if is_first and self._acknowledged_at is None and self._started_at is not None:
            # the other end may not have been ready for our first ones
            if now - self._beat_at >= (patience_s := self._latency.stretch(PATIENCE_S)):
                self._beat(now)
            else:
                self._next_beat = self._beat_at + patience_s
        else:
            self.send_heartbeat_early(now)
        self._settle(now)

    def receive_control(self, sub_tag: int, body: bytes, now: float) -> None:
        """A control message of the neighbour; unknown ones, which newer versions may send, are ignored."""
        if sub_tag == SUB_TAG_LOSES_LARGE and body:
            self._loses_theirs = body[0] == 1
            self._follow_path_mtu()
            self._follow_interval(now)
            return
        if sub_tag == SUB_TAG_INTERVAL and body:
            self._agree(self._ours_s, min(max(body[0], SHORTEST_INTERVAL_S), LONGEST_INTERVAL_S), now)
            return
        acknowledgement = decode_acknowledgement(body) if sub_tag == SUB_TAG_ACKNOWLEDGED else None
        if acknowledgement is None or not 0 < acknowledgement[1] <= self._number:
            log.debug("ignored vxlan control %d of %d bytes from %s", sub_tag, len(body), self._who)
            return
        if acknowledgement[0] == HeartbeatKind.PLAIN:
            self._acknowledged_at = now
            self._has_overslept = False
            self._refusal = None
            sent_at = next((at for number, at in self._unanswered if number == acknowledgement[1]), None)
            if sent_at is not None:
                self._unanswered.clear()
                self._latency.add(now - sent_at)
            if self.is_working and sent_at is not None:
                self._monitor.on_small_arrival(now)
                self._rest(now)
            self._settle(now)
        elif acknowledgement[0] in (HeartbeatKind.FULL_SIZE, HeartbeatKind.LARGE):
            self._monitor.on_arrival(HeartbeatKind(acknowledgement[0]), now)
        self._follow_path_mtu()
        self._follow_interval(now)

    def on_refusal(self, text: str) -> None:
        """The network answered a heartbeat with this error, which is reported if the path is held."""
        self._refusal = text

    def on_path_mtu(self, underlay_mtu: int, now: float) -> None:
        mtu = underlay_mtu - VXLAN_OVERHEAD
        self._path_mtu = mtu if mtu < self._mtu else None
        self._monitor.on_path_mtu(has_lower_mtu=self._path_mtu is not None)
        self._follow_path_mtu()

    def next_event(self) -> VxlanEvent | None:
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float | None:
        """When to call on_wake; None before the start."""
        if self._next_beat is None:
            return None
        return self._next_beat if self._held_at is not None else min(self._next_beat, self._deadline)

    def on_wake(self, now: float) -> None:
        if self._next_beat is None:
            return
        wake = self.next_wake()
        if wake is not None and now - wake > _LATE_S and not self._has_overslept:
            self._has_overslept = True
            self._not_held_before = now + GRACE_S
        if self._held_at is None and now >= self._deadline:
            self._hold(now)
        elif now >= self._next_beat:
            self._beat(now)

    def send_heartbeat_early(self, now: float) -> bool:
        """Send the next heartbeat now if it is due soon, to spare a wake-up; whether it did."""
        if not self.is_working or now - self._beat_at < self._interval_s / 2:
            return False
        self._beat(now)
        return True

    def attributes(self) -> dict[str, str | int | bool]:
        """Overlay, MTU, and the path's MTU if it is lower."""
        told: dict[str, str | int | bool] = {"name": self._overlay, "mtu": self._mtu}
        if self._told_lower_mtu:
            told["path_mtu"] = self._path_mtu or "narrower"
        return told

    @property
    def is_working(self) -> bool:
        return self._established_at is not None and self._held_at is None

    @property
    def has_worked(self) -> bool:
        return self._established_at is not None

    @property
    def has_black_hole(self) -> bool:
        """Whether large frames get lost in either direction."""
        return self._monitor.loses_large or self._loses_theirs

    @property
    def _who(self) -> str:
        return self.neighbour.nickname or self.neighbour.address

    @property
    def _deadline(self) -> float:
        """When the silence has lasted too long."""
        limit_s = self._silence_s if self.has_worked else PROOF_TIMEOUT_S
        return max(self._good_at + limit_s + 4 * self._latency.seconds, self._not_held_before)

    @property
    def _good_at(self) -> float:
        """When both directions last worked; else the start."""
        started = self._started_at or 0.0
        return (
            min(self._heard_at or started, self._acknowledged_at or started) if self.has_worked else started
        )

    @property
    def _interval_s(self) -> int:
        return min(self._ours_s, self._theirs_s)

    @property
    def _silence_s(self) -> float:
        return self._interval_s * (1 + _JITTER) + max(GRACE_S, self._interval_s / 4)

    def _follow_interval(self, now: float) -> None:
        """A path in trouble has the shortest one, and so has the overlay that replaces it."""
        is_well = self.is_working and not self.has_black_hole
        ours_s = self._wanted_s if is_well else SHORTEST_INTERVAL_S
        if ours_s != self._ours_s:
            self._events.append(ControlReady(SUB_TAG_INTERVAL, bytes([ours_s])))
            self._agree(ours_s, self._theirs_s, now)

    def _agree(self, ours_s: int, theirs_s: int, now: float) -> None:
        before_s, deadline = self._interval_s, self._deadline
        self._ours_s, self._theirs_s = ours_s, theirs_s
        if self._interval_s != before_s:
            self._monitor.beat_interval_s = self._interval_s
            self._events.append(IntervalChanged(self._interval_s / SHORTEST_INTERVAL_S))
        if self._interval_s < before_s and self.is_working:
            # The last heartbeats may be older than the new interval allows.
            self._not_held_before = min(deadline, now + self._silence_s)
            self._beat(now)

    def _beat(self, now: float) -> None:
        self._number += 1
        self._beat_at = now
        self._send(HeartbeatKind.PLAIN, 0)
        # Not with repetitions: large ones that are still on their way would count as lost.
        if self.is_working and not self._unanswered:
            self._measure(now)
        self._unanswered.append((self._number, now))
        if self._held_at is not None:
            interval_s = PROBATION_INTERVAL_S if self._seems_good(now) else self._spread(HELD_INTERVAL_S)
        elif self._established_at is not None:
            interval_s = RETRY_INTERVAL_S
        else:
            interval_s = self._first_interval_s
            self._first_interval_s = min(2 * interval_s, LONGEST_FIRST_INTERVAL_S)
        self._next_beat = now + self._latency.stretch(interval_s)

    def _measure(self, now: float) -> None:
        for kind in self._monitor.choose(now):
            self._send(kind, ETHERNET_HEADER_LEN + self._mtu)

    def _send(self, kind: HeartbeatKind, size: int) -> None:
        heartbeat = Heartbeat(
            kind=kind,
            uid=self.neighbour.uid,
            sender=self._us,
            destination=self.neighbour.name,
            number=self._number,
        )
        self._events.append(HeartbeatReady(kind, encode_heartbeat(heartbeat, size)))

    def _settle(self, now: float) -> None:
        """Something arrived: check whether the state changes."""
        if self._held_at is not None:
            self._probe_held(now)
        elif self._established_at is None and None not in (self._heard_at, self._acknowledged_at):
            self._establish(now)

    def _establish(self, now: float) -> None:
        self._established_at = now
        self._held_at = self._good_since = self._refusal = None
        self._unanswered.clear()
        self._follow_interval(now)
        self._rest(now)
        self._report_state()
        self._measure(now)

    def _hold(self, now: float) -> None:
        self._events.append(Held(self._reason(now)))
        self._held_at = now
        self._good_since = None
        self._monitor.on_silence()
        self._follow_interval(now)
        self._next_beat = now + self._spread(HELD_INTERVAL_S)

    def _probe_held(self, now: float) -> None:
        """A held path is used again when both directions have worked for a while."""
        if not self._seems_good(now):
            self._good_since = None
        elif self._good_since is None:
            self._good_since = now
            assert self._next_beat is not None, "what is held has been started"
            self._next_beat = min(self._next_beat, now + PROBATION_INTERVAL_S)
        elif min(self._heard_at or 0, self._acknowledged_at or 0) - self._good_since >= PROBATION_S:
            self._establish(now)

    def _seems_good(self, now: float) -> bool:
        """Whether a held path worked recently in both directions, given its slow heartbeats."""
        if self._heard_at is None or self._acknowledged_at is None or self._held_at is None:
            return False
        last = min(self._heard_at, self._acknowledged_at)
        if self._good_since is None:
            return last > self._held_at and now - last < 1.5 * HELD_INTERVAL_S
        # The neighbour may have left its probation before us, and be back at the usual interval.
        is_heard = now - self._heard_at < 1.5 * HELD_INTERVAL_S
        limit_s = 2.5 * self._latency.stretch(PROBATION_INTERVAL_S)
        return is_heard and now - max(self._acknowledged_at, self._good_since) < limit_s

    def _rest(self, now: float) -> None:
        """The path works: schedule the next heartbeat."""
        self._next_beat = now + self._spread(
            DOUBT_INTERVAL_S if self._monitor.is_in_doubt else self._interval_s
        )

    def _spread(self, interval_s: float) -> float:
        return interval_s * self._rng.uniform(1 - _JITTER, 1 + _JITTER)

    def _follow_path_mtu(self) -> None:
        """Report changes of what the path carries."""
        monitor = self._monitor
        if monitor.has_lower_mtu != self._told_lower_mtu:
            self._told_lower_mtu = monitor.has_lower_mtu
            text = self._lower_mtu_text() if monitor.has_lower_mtu else self._full_mtu_text()
            self._events.append(PathMtuChanged(text, monitor.has_lower_mtu))
        if monitor.loses_large != self._told_black_hole:
            self._told_black_hole = monitor.loses_large
            self._events.append(ControlReady(SUB_TAG_LOSES_LARGE, bytes([monitor.loses_large])))
        if self.is_working and self._black_hole_reason() != self._told_reason:
            self._report_state()

    def _report_state(self) -> None:
        """Report whether a working path loses large frames."""
        self._told_reason = reason = self._black_hole_reason()
        self._events.append(BlackHole(reason) if reason else Established())

    def _lower_mtu_text(self) -> str:
        if self._path_mtu is not None:
            found = f"set WEAVE_MTU={self._path_mtu} on all hosts to avoid fragments"
        else:
            found = "set WEAVE_MTU lower on all hosts, else large packets may get lost"
        return f"the path to {self._who} is narrower than our MTU {self._mtu}: {found}"

    def _full_mtu_text(self) -> str:
        return f"the path to {self._who} carries our MTU {self._mtu}"

    def _black_hole_reason(self) -> str:
        """Why another overlay is better, for operators: whose packets get lost, and what to do. Empty if none
        is.
        """
        if not self.has_black_hole:
            return ""
        way = f"to {self._who}" if self._monitor.loses_large else f"from {self._who}"
        return (
            f"packets of our MTU {self._mtu} {way} get lost without a word, small ones arrive: "
            "find out who drops them, or set WEAVE_MTU lower on all hosts"
        )

    def _reason(self, now: float) -> str:
        """Why it is held, for operators: who does not hear whom, and what to check."""
        where, port = self.neighbour.address, self.neighbour.udp_port
        silence_s = now - self._good_at
        refusal = f" ({where} answered: {self._refusal})" if self._refusal else ""
        if self._heard_at is not None and now - self._heard_at < max(silence_s - 4, silence_s / 2):
            return (
                f"our heartbeats to UDP port {port} of {self._who} did not arrive for {silence_s:.0f} s"
                f"{refusal}: is the port blocked at {where}?"
            )
        return (
            f"no heartbeats through UDP port {port} from {self._who} for {silence_s:.0f} s{refusal}: "
            "is the port blocked?"
        )
