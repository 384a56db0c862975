"""Two ends of a sleeve connection, without sockets."""

from __future__ import annotations

from collections.abc import Callable

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.sleeve_packets import HEARTBEAT_LEN, path_overhead
from weave_cli.router.datapath.overlay.interface import ControlReady, Neighbour
from weave_cli.router.datapath.sleeve.connection import LinkChanged, SleeveConnection, SpecialReady

START = 1000.0
UID = 0x1122334455667788
ADDRESSES = {"a": ("10.0.0.1", 6783), "b": ("10.0.0.2", 6783)}


def neighbour(name: str) -> Neighbour:
    return Neighbour(
        conn_id=7,
        uid=UID,
        name=PeerName(0x7A0000000000 + ord(name)),
        nickname=f"host-{name}",
        address=ADDRESSES[name][0],
        udp_port=6783,
    )


def connection(us: str, other: str, *, is_sealed: bool = False, has_echo: bool = False) -> SleeveConnection:
    return SleeveConnection(
        neighbour(other),
        is_initiator=us == "a",
        is_sealed=is_sealed,
        has_echo=has_echo,
    )


class Pair:
    """Two ends, of which `a` dialled.

    The kernel rejects DF packets above `link_mtu`. The path silently drops packets above `path_mtu`, unless
    they lack DF and `fragments` is set. `loses(now, sender, length)` drops further packets. `local_ips`
    has the address at which each end receives.
    """

    def __init__(
        self, *, link_mtu: int = 1500, path_mtu: int = 1500, is_sealed: bool = False, has_echo: bool = False
    ) -> None:
        self.now = START
        self.link_mtu, self.path_mtu = link_mtu, path_mtu
        self.fragments = True
        self.overhead = path_overhead(is_sealed)
        self.ends = {
            "a": connection("a", "b", is_sealed=is_sealed, has_echo=has_echo),
            "b": connection("b", "a", is_sealed=is_sealed, has_echo=has_echo),
        }
        self.events: dict[str, list[object]] = {"a": [], "b": []}
        self.controls: dict[str, list[tuple[float, int, bytes]]] = {"a": [], "b": []}
        self.specials: dict[str, list[tuple[float, int, bool]]] = {"a": [], "b": []}
        self.links = {name: end.link for name, end in self.ends.items()}
        self.addresses = dict(ADDRESSES)
        self.local_ips = {"a": "", "b": ""}
        self.loses: Callable[[float, str, int], bool] = lambda now, sender, length: False

    def start(self, *names: str) -> None:
        for name in names:
            self.ends[name].start(self.now)
        self.settle()

    def settle(self) -> None:
        busy = True
        while busy:
            busy = False
            for name, other in (("a", "b"), ("b", "a")):
                while (event := self.ends[name].next_event()) is not None:
                    busy = True
                    self._deliver(name, other, event)
        assert self.links == {name: end.link for name, end in self.ends.items()}

    def _deliver(self, name: str, other: str, event: object) -> None:
        match event:
            case SpecialReady(frame=frame, dont_fragment=dont_fragment):
                self.specials[name].append((self.now - START, len(frame), dont_fragment))
                size = len(frame) + self.overhead - 14
                if dont_fragment and size > self.link_mtu:
                    self.ends[name].on_path_mtu(self.link_mtu, self.now)
                elif size > self.path_mtu and (dont_fragment or not self.fragments):
                    return
                elif not self.loses(self.now, name, len(frame)):
                    self.ends[other].receive_special(
                        frame, self.addresses[name], self.now, self.local_ips[other]
                    )
            case ControlReady(sub_tag=sub_tag, body=body):
                self.controls[name].append((self.now - START, sub_tag, body))
                self.ends[other].receive_control(sub_tag, body, self.now)
            case LinkChanged(link=link):
                self.links[name] = link
            case _:
                self.events[name].append(event)

    def run_until(self, end: float) -> None:
        while True:
            wakes = [wake for overlay in self.ends.values() if (wake := overlay.next_wake()) is not None]
            if not wakes or min(wakes) > START + end:
                self.now = START + end
                return
            self.now = min(wakes)
            for overlay in self.ends.values():
                overlay.on_wake(self.now)
            self.settle()

    def heartbeats(self, name: str) -> list[float]:
        return [round(when, 3) for when, length, _ in self.specials[name] if length == HEARTBEAT_LEN]
