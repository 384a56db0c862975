"""Two ends with both overlays and the switch, on a path that drops large packets intermittently.

Only the network is simulated: packets are delayed, some are lost at random, and those above the path's
current limit are silently dropped.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections.abc import Callable
from typing import Any

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.net.overlays import VXLAN_OVERHEAD
from weave_cli.router.datapath.forwarder.sleeve_packets import path_overhead
from weave_cli.router.datapath.overlay.interface import (
    SLEEVE,
    VXLAN,
    BlackHole,
    ControlReady,
    Established,
    Failed,
    Held,
    Neighbour,
)
from weave_cli.router.datapath.overlay.switch import BestChanged, OverlaySwitch
from weave_cli.router.datapath.sleeve.connection import SleeveConnection, SpecialReady
from weave_cli.router.datapath.vxlan.connection import HeartbeatReady, VxlanConnection
from weave_cli.router.datapath.vxlan.heartbeat import decode_heartbeat
from weave_cli.router.datapath.vxlan.path_mtu import IDLE_INTERVAL_S

MTU = 1450
#: The MTU of both hosts' links, which is all that their kernels know.
LINK_MTU = 1500
SEEDS = 24
#: Add this to a frame's length to get the size of its sleeve packet.
_SLEEVE_FRAME_OVERHEAD = path_overhead(False) - 14


class End:
    """One router's side."""

    def __init__(self, path: Path, number: int) -> None:
        us, other = PeerName(number), PeerName(3 - number)
        neighbour = Neighbour(
            conn_id=1, uid=99, name=other, nickname=f"host{other}", address="10.0.0.1", udp_port=6783
        )
        self._path = path
        self.vxlan = VxlanConnection(neighbour, us=us, mtu=MTU, rng=random.Random(number))
        self.sleeve = SleeveConnection(neighbour, is_initiator=number == 1, is_sealed=False)
        self.switch = OverlaySwitch((VXLAN, SLEEVE), {})
        self.other: End
        self.changes: list[BestChanged] = []

    def settle(self) -> None:
        for name, overlay in ((VXLAN, self.vxlan), (SLEEVE, self.sleeve)):
            while (event := overlay.next_event()) is not None:
                self._handle_event(name, event)

    def _handle_event(self, name: str, event: Any) -> None:
        had_black_hole = self.switch.has_black_hole(VXLAN)
        decision = None
        match event:
            case HeartbeatReady(frame=frame):
                self._path.send(len(frame) + VXLAN_OVERHEAD - 14, lambda: self.other.receive_heartbeat(frame))
            case SpecialReady(frame=frame, dont_fragment=dont_fragment):
                size = len(frame) + _SLEEVE_FRAME_OVERHEAD
                if dont_fragment and size > LINK_MTU:
                    self.sleeve.on_path_mtu(LINK_MTU, self._path.now)
                else:
                    self._path.send(min(size, LINK_MTU), lambda: self.other.receive_special(frame))
            case ControlReady(sub_tag=sub_tag, body=body):
                self._path.send_reliably(lambda: self.other.receive_control(name, sub_tag, body))
            case BlackHole(reason=reason):
                self.sleeve.verify(self._path.now)
                decision = self.switch.found_black_hole(name, reason)
            case Established():
                decision = self.switch.established(name)
                if had_black_hole and name == VXLAN:
                    self.sleeve.measure(self._path.now)
            case Held(reason=reason):
                decision = self.switch.held(name, reason)
            case Failed(reason=reason):
                raise AssertionError(reason)
        if isinstance(decision, BestChanged):
            self.changes.append(decision)

    def receive_heartbeat(self, frame: bytes) -> None:
        heartbeat = decode_heartbeat(frame)
        assert heartbeat is not None
        self.vxlan.receive_heartbeat(heartbeat, self._path.now)

    def receive_special(self, frame: bytes) -> None:
        self.sleeve.receive_special(frame, ("10.0.0.1", 6783), self._path.now)

    def receive_control(self, name: str, sub_tag: int, body: bytes) -> None:
        (self.vxlan if name == VXLAN else self.sleeve).receive_control(sub_tag, body, self._path.now)


class Path:
    """The simulated network and clock."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.now = 0.0
        self.limit = LINK_MTU
        self.loss = self.rng.choice([0, 0, 0.01, 0.05])
        self.is_used = seed % 3 != 0
        self._slowest_s = self.rng.choice([0.002, 0.05])
        self._order = itertools.count()
        self._in_flight: list[tuple[float, int, Callable[[], None]]] = []
        self.ends = End(self, 1), End(self, 2)
        self.ends[0].other, self.ends[1].other = self.ends[1], self.ends[0]
        for end in self.ends:
            end.vxlan.start(0)
            end.sleeve.start(0)
            end.settle()

    def send(self, size: int, arrive: Callable[[], None]) -> None:
        if size <= self.limit and self.rng.random() >= self.loss:
            self.send_reliably(arrive)

    def send_reliably(self, arrive: Callable[[], None]) -> None:
        """Deliver after a delay and without loss, as TCP does."""
        when = self.now + self.rng.uniform(0.0002, self._slowest_s)
        heapq.heappush(self._in_flight, (when, next(self._order), arrive))

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while True:
            overlays = [overlay for side in self.ends for overlay in (side.vxlan, side.sleeve)]
            wakes = [wake for overlay in overlays if (wake := overlay.next_wake()) is not None]
            upcoming = min([*wakes, *(when for when, _, _ in self._in_flight[:1])])
            if upcoming > end:
                self.now = end
                return
            self.now = max(self.now, upcoming)
            while self._in_flight and self._in_flight[0][0] <= self.now:
                heapq.heappop(self._in_flight)[2]()
            for overlay in overlays:
                wake = overlay.next_wake()
                if wake is not None and wake <= self.now:
                    overlay.on_wake(self.now)
            for side in self.ends:
                if self.is_used:
                    side.vxlan.on_traffic()
                side.settle()

    def best(self) -> list[str | None]:
        return [end.switch.best for end in self.ends]


@pytest.mark.parametrize("seed", range(SEEDS))
def test_large_frames_get_through_soon_after_the_path_changes(seed: int) -> None:
    path = Path(seed)
    path.limit = path.rng.choice([LINK_MTU, path.rng.randrange(700, LINK_MTU)])
    for _ in range(4):
        # Longer than the longest probation after this few changes.
        path.run(path.rng.uniform(100, 400) + (0 if path.is_used else IDLE_INTERVAL_S))
        if path.limit == LINK_MTU:
            assert path.best() == [VXLAN, VXLAN]
        else:
            assert path.best() == [SLEEVE, SLEEVE]
            # Randomly lost probes can make sleeve choose a slightly smaller MTU.
            path_mtus = [end.sleeve.link.mtu + path_overhead(False) for end in path.ends]
            assert all(mtu <= path.limit for mtu in path_mtus)
            assert path.loss or path_mtus == [path.limit] * 2
            assert all("silently dropped" in end.switch.fallback_reasons()[VXLAN] for end in path.ends)
        path.limit = path.rng.randrange(700, LINK_MTU) if path.limit == LINK_MTU else LINK_MTU
    assert all(len(end.changes) <= 2 + 4 for end in path.ends)


@pytest.mark.parametrize("seed", range(SEEDS // 4))
def test_intermittent_black_hole_does_not_cause_flapping(seed: int) -> None:
    path = Path(seed)
    for _ in range(120):
        path.limit = path.rng.choice([LINK_MTU, 1000])
        path.run(path.rng.uniform(5, 60))
    assert all(len(end.changes) < 40 for end in path.ends)
