"""Two VXLAN state machines connected by a simulated lossy path."""

from __future__ import annotations

import random
from collections.abc import Callable

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.overlay.interface import ControlReady, Neighbour
from weave_cli.router.datapath.vxlan.connection import HeartbeatReady, VxlanConnection
from weave_cli.router.datapath.vxlan.heartbeat import Heartbeat, HeartbeatKind, decode_heartbeat

MTU = 1450
START = 1000.0
PLAIN, FULL_SIZE = HeartbeatKind.PLAIN, HeartbeatKind.FULL_SIZE
Loss = Callable[[float, str, HeartbeatKind], bool]


def neighbour(number: int, **changes: object) -> Neighbour:
    fields: dict[str, object] = {
        "conn_id": 7,
        "uid": 0x1122334455667788,
        "name": PeerName(0x7A0000000000 + number),
        "nickname": f"host{number}",
        "address": f"10.0.0.{number}",
        "udp_port": 6784,
    }
    return Neighbour(**{**fields, **changes})  # type: ignore[arg-type]


def connection(us: int, other: Neighbour) -> VxlanConnection:
    return VxlanConnection(other, us=PeerName(0x7A0000000000 + us), mtu=MTU, rng=random.Random(us))


def small_heartbeat(*, number: int) -> Heartbeat:
    """A small heartbeat from host 2 to host 1."""
    uid, names = neighbour(2).uid, (PeerName(0x7A0000000002), PeerName(0x7A0000000001))
    return Heartbeat(kind=PLAIN, uid=uid, sender=names[0], destination=names[1], number=number)


class Pair:
    """Two ends. `loses(now, sender, kind)` drops heartbeats; control messages always arrive."""

    def __init__(self) -> None:
        self.now = START
        self.ends = {"a": connection(1, neighbour(2)), "b": connection(2, neighbour(1))}
        self.events: dict[str, list[object]] = {"a": [], "b": []}
        self.heartbeats: dict[str, list[tuple[float, HeartbeatKind]]] = {"a": [], "b": []}
        self.loses: Loss = lambda now, sender, kind: False
        #: The ends that send frames all the time.
        self.busy = "ab"

    def start(self, *names: str) -> None:
        for name in names:
            self.ends[name].start(self.now)
        self.settle()

    def settle(self) -> None:
        """Deliver events until neither end has any."""
        busy = True
        while busy:
            busy = False
            for name, other in (("a", "b"), ("b", "a")):
                while (event := self.ends[name].next_event()) is not None:
                    busy = True
                    self._deliver(name, other, event)

    def _deliver(self, name: str, other: str, event: object) -> None:
        match event:
            case HeartbeatReady(kind=kind, frame=frame):
                self.heartbeats[name].append((self.now - START, kind))
                if not self.loses(self.now, name, kind):
                    heartbeat = decode_heartbeat(frame)
                    assert heartbeat is not None and heartbeat.kind is kind
                    self.ends[other].receive_heartbeat(heartbeat, self.now)
            case ControlReady(sub_tag=sub_tag, body=body):
                self.ends[other].receive_control(sub_tag, body, self.now)
            case _:
                self.events[name].append(event)

    def run_until(self, end: float) -> None:
        while True:
            wakes = [wake for overlay in self.ends.values() if (wake := overlay.next_wake()) is not None]
            if not wakes or min(wakes) > START + end:
                self.now = START + end
                return
            self.now = min(wakes)
            for name in self.busy:
                self.ends[name].on_traffic()
            for overlay in self.ends.values():
                wake = overlay.next_wake()
                if wake is not None and wake <= self.now:
                    overlay.on_wake(self.now)
            self.settle()
