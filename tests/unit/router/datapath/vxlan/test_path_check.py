"""Checks of paths that carry traffic: two ends with the heartbeat interval of the largest meshes."""

from __future__ import annotations

import random
from typing import Any

import pytest

from tests.unit.router.datapath.vxlan.pairs import PLAIN, START, Pair
from weave_cli.router.datapath.overlay.interface import ControlReady, Held
from weave_cli.router.datapath.vxlan.heartbeat import SUB_TAG_ECHO_REPLY, SUB_TAG_ECHO_REQUEST, SUB_TAG_HELD
from weave_cli.router.datapath.vxlan.path_check import ROUNDS


class BusyPair(Pair):
    """While `backlog` is a list, what end a sends waits there, as if b were stalled or the link down."""

    backlog: list[object] | None = None

    def _deliver(self, name: str, other: str, event: object) -> None:
        if self.backlog is not None and name == "a":
            self.backlog.append(event)
        else:
            super()._deliver(name, other, event)

    def deliver(self, events: list[Any]) -> None:
        self.backlog = None
        for event in events:
            self._deliver("a", "b", event)
        self.settle()

    def send_traffic(self, seconds: int) -> None:
        """End a checks the path once a second."""
        for _ in range(seconds):
            self.ends["a"].check(self.now)
            self.settle()
            self.run_until(self.now - START + 1)

    def held(self) -> list[str]:
        return [event.reason for name in "ab" for event in self.events[name] if isinstance(event, Held)]


def echo_requests(events: list[object]) -> list[ControlReady]:
    controls = (event for event in events if isinstance(event, ControlReady))
    return [control for control in controls if control.sub_tag == SUB_TAG_ECHO_REQUEST]


@pytest.fixture
def pair() -> BusyPair:
    pair = BusyPair()
    for end in pair.ends.values():
        end.request_interval(50, START)
    pair.start("a", "b")
    pair.run_until(1)
    return pair


@pytest.mark.parametrize("lossy", ["a", "ab"])
def test_both_ends_leave_a_broken_path_within_a_second_and_return_later(pair: BusyPair, lossy: str) -> None:
    pair.send_traffic(3)
    pair.loses = lambda now, sender, kind: sender in lossy
    pair.send_traffic(1)
    assert pair.held() == [
        "our heartbeats to UDP port 6784 of host2 did not arrive for 1 s: is the port blocked at 10.0.0.2?",
        "no heartbeats through UDP port 6784 from host1 for 1 s: is the port blocked?",
    ]
    pair.loses = lambda now, sender, kind: False
    pair.send_traffic(16)
    assert all(end.is_working for end in pair.ends.values()) and len(pair.held()) == 2


def test_path_is_left_before_tcp_backs_off_beyond_three_seconds(pair: BusyPair) -> None:
    """TCP retransmits after 0.2, 0.4, 0.8, 1.6 and 3.3 s. The path breaks right after a check."""
    broken_at = pair.now
    pair.loses = lambda now, sender, kind: now > broken_at
    pair.send_traffic(1)
    pair.ends["a"].check(pair.now)
    pair.settle()
    pair.run_until(broken_at - START + 1.5)
    assert len(pair.held()) == 2


def test_check_of_a_working_path_costs_one_heartbeat(pair: BusyPair) -> None:
    pair.heartbeats["a"].clear()
    pair.send_traffic(10)
    pair.run_until(25)
    assert pair.heartbeats["a"] == [(second, PLAIN) for second in range(1, 11)]


def test_packet_loss_does_not_hold_the_path(pair: BusyPair) -> None:
    rng = random.Random(1)
    pair.loses = lambda now, sender, kind: rng.random() < 0.2
    pair.send_traffic(3600)
    assert pair.held() == []


@pytest.mark.parametrize("is_link_down", [False, True], ids=["stalled router", "link down"])
def test_path_is_kept_while_tcp_is_silent_too(pair: BusyPair, is_link_down: bool) -> None:
    pair.backlog = backlog = list[object]()
    pair.send_traffic(10)
    requests = echo_requests(backlog)
    assert len(requests) == 1
    pair.deliver(requests if is_link_down else backlog)
    pair.send_traffic(10)
    assert pair.held() == []


def test_repeated_reply_counts_once(pair: BusyPair) -> None:
    pair.backlog = backlog = list[object]()
    pair.send_traffic(1)
    (request,) = echo_requests(backlog)
    for _ in range(ROUNDS):
        pair.ends["a"].receive_control(SUB_TAG_ECHO_REPLY, request.body, pair.now)
        pair.send_traffic(1)
    assert pair.ends["a"].is_working


def test_path_to_an_earlier_release_is_held_only_after_the_usual_silence(pair: BusyPair) -> None:
    """Such a neighbour cannot be told to switch, and one end alone must not."""
    receive = pair.ends["b"].receive_control
    unknown = (SUB_TAG_ECHO_REQUEST, SUB_TAG_ECHO_REPLY, SUB_TAG_HELD)
    pair.ends["b"].receive_control = lambda tag, body, now: tag in unknown or receive(tag, body, now)
    pair.loses = lambda now, sender, kind: sender == "a"
    pair.send_traffic(60)
    assert pair.held() == []
    pair.send_traffic(10)
    assert len(pair.held()) == 2


class StalledPair(BusyPair):
    """While `is_stalled`, nothing arrives over TCP."""

    is_stalled = False

    def _deliver(self, name: str, other: str, event: object) -> None:
        if not (self.is_stalled and isinstance(event, ControlReady)):
            super()._deliver(name, other, event)


@pytest.mark.parametrize("traffic_s", [0, 12])
def test_a_stalled_tcp_connection_is_not_blamed_on_the_udp_port(traffic_s: int) -> None:
    pair = StalledPair()
    pair.start("a", "b")
    pair.run_until(20)
    pair.is_stalled = True
    pair.send_traffic(traffic_s)
    pair.run_until(60)
    assert pair.held() == [
        f"the TCP connection to {host} has stalled, so no heartbeats are acknowledged"
        for host in ("host2", "host1")
    ]
