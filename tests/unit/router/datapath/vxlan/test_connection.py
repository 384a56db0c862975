"""The VXLAN heartbeat state machine: two ends connected by a simulated lossy path."""

from __future__ import annotations

import random
from collections import deque
from itertools import pairwise

import pytest

from tests.unit.router.datapath.vxlan.pairs import FULL_SIZE, PLAIN, START, Pair, connection, neighbour
from weave_cli.router.datapath.overlay.heartbeat_pace import HeartbeatPace
from weave_cli.router.datapath.overlay.interface import (
    ControlReady,
    Established,
    Held,
    IntervalChanged,
    remote_port,
)
from weave_cli.router.datapath.vxlan.connection import HeartbeatReady, VxlanConnection
from weave_cli.router.datapath.vxlan.heartbeat import decode_heartbeat
from weave_cli.router.datapath.vxlan.reasons import find_obstacle


def test_working_path_is_established_immediately(pair: Pair) -> None:
    pair.start("a", "b")
    assert pair.events == {"a": [Established()], "b": [Established()]}
    assert pair.now == START
    pair.run_until(2)
    assert pair.heartbeats == {"a": [(0, PLAIN), (0, FULL_SIZE)], "b": [(0, PLAIN), (0, FULL_SIZE)]}


def test_path_is_established_as_soon_as_the_later_end_starts(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: sender == "a" and now < START + 0.06
    pair.start("a")
    pair.now += 0.06
    pair.start("b")
    assert pair.events == {"a": [Established()], "b": [Established()]}


def test_heartbeat_is_not_repeated_before_its_acknowledgement_is_due(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: sender == "a" and now < START + 0.02
    pair.start("a")
    pair.now += 0.01
    pair.start("b")
    assert pair.heartbeats["a"] == [(0, PLAIN)]
    pair.run_until(0.06)
    assert pair.events == {"a": [Established()], "b": [Established()]}


def test_initial_heartbeats_back_off(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: True
    pair.start("a")
    pair.run_until(4)
    times = [round(when, 3) for when, kind in pair.heartbeats["a"] if kind is PLAIN]
    assert times == [0, 0.2, 0.6, 1.4, 2.4, 3.4]


def test_working_path_has_a_heartbeat_about_every_five_seconds(pair: Pair) -> None:
    pair.start("a", "b")
    pair.run_until(300)
    times = [when for when, kind in pair.heartbeats["a"] if kind is PLAIN and when > 0]
    steps = [later - earlier for earlier, later in pairwise(times)]
    assert all(4.5 <= step <= 5.5 for step in steps) and len(set(steps)) > 10
    assert pair.events == {"a": [Established()], "b": [Established()]}


def test_a_heartbeat_may_come_early_but_not_right_after_another(pair: Pair) -> None:
    pair.start("a", "b")
    pair.run_until(2.2)
    assert not pair.ends["a"].send_heartbeat_early(pair.now)
    pair.run_until(2.3)  # another path's heartbeat, halfway through the shortest interval
    assert pair.ends["a"].send_heartbeat_early(pair.now)
    assert not pair.ends["a"].send_heartbeat_early(pair.now)
    pair.settle()
    pair.run_until(9)
    times = [when for when, kind in pair.heartbeats["a"] if kind is PLAIN]
    assert times[1] == pytest.approx(2.3) and 4.5 <= times[2] - times[1] <= 5.5


def test_an_unacknowledged_heartbeat_is_soon_followed_by_another(pair: Pair) -> None:
    pair.start("a", "b")
    pair.loses = lambda now, sender, kind: sender == "a" and now < START + 6.5
    pair.run_until(20)
    times = [when for when, kind in pair.heartbeats["a"] if kind is PLAIN and when > 0]
    steps = [later - earlier for earlier, later in pairwise(times)]
    assert steps[:2] == [0.5, 0.5] and all(step > 4 for step in steps[4:])


def test_a_path_dead_both_ways_is_held_after_five_seconds(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: True
    pair.start("a", "b")
    pair.run_until(4.9)
    assert pair.events["a"] == []
    pair.run_until(60)
    assert pair.events["a"] == [
        Held("no heartbeats through UDP port 6784 from host2 for 5 s: is the port blocked?")
    ]


def test_path_dead_one_way_gives_each_end_its_own_reason(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: sender == "a"
    pair.start("a", "b")
    pair.run_until(60)
    assert pair.events["a"] == [
        Held(
            "our heartbeats to UDP port 6784 of host2 did not arrive for 5 s: "
            "is the port blocked at 10.0.0.2?"
        )
    ]
    assert pair.events["b"] == [
        Held("no heartbeats through UDP port 6784 from host1 for 5 s: is the port blocked?")
    ]


@pytest.mark.parametrize("lossy", ["a", "b", "ab"])
def test_a_path_that_dies_later_is_held_after_eight_seconds(pair: Pair, lossy: str) -> None:
    pair.start("a", "b")
    pair.run_until(100)
    pair.loses = lambda now, sender, kind: sender in lossy
    pair.run_until(104)
    assert pair.events == {"a": [Established()], "b": [Established()]}
    pair.run_until(109)
    for name in "ab":
        (held,) = pair.events[name][1:]
        assert isinstance(held, Held) and " for 8 s" in held.reason
        assert ("did not arrive" in held.reason) == (lossy == name)
        assert not pair.ends[name].is_working


def test_held_path_is_retried_slowly_and_forever(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: True
    pair.start("a", "b")
    pair.run_until(4000)
    times = [when for when, kind in pair.heartbeats["a"] if kind is PLAIN and when > 6]
    assert all(4.5 <= later - earlier <= 5.5 for earlier, later in pairwise(times))
    assert times[-1] > 3990


@pytest.mark.parametrize("opened_at", [7.0, 9.5, 12.0, 100.0, 1001.3])
def test_a_held_path_is_used_again_soon_after_it_opened(pair: Pair, opened_at: float) -> None:
    pair.loses = lambda now, sender, kind: now < START + opened_at
    pair.start("a", "b")
    pair.run_until(opened_at)
    assert not pair.ends["a"].is_working
    pair.run_until(opened_at + 16)
    for name in "ab":
        held, established = pair.events[name]
        assert isinstance(held, Held) and established == Established()
        assert pair.ends[name].is_working
    before = len(pair.heartbeats["a"])
    pair.run_until(opened_at + 46)
    assert len(pair.heartbeats["a"]) - before <= 2 * 12, "back to the interval of a working path"


def test_a_path_open_one_way_only_is_not_used_again(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: now < START + 20 or sender == "a"
    pair.start("a", "b")
    pair.run_until(300)
    assert all(len(events) == 1 for events in pair.events.values())
    assert len([when for when, kind in pair.heartbeats["b"] if kind is PLAIN and when > 100]) < 50


def test_very_lossy_path_does_not_flap(pair: Pair) -> None:
    rng = random.Random(5)
    pair.loses = lambda now, sender, kind: now < START + 20 or rng.random() < 0.6
    pair.start("a", "b")
    pair.run_until(620)
    assert sum(isinstance(event, Established) for event in pair.events["a"]) < 12


def test_some_packet_loss_does_not_hold_the_path(pair: Pair) -> None:
    rng = random.Random(3)
    pair.start("a", "b")
    pair.loses = lambda now, sender, kind: rng.random() < 0.2
    pair.run_until(600)
    assert not any(isinstance(event, Held) for event in pair.events["a"] + pair.events["b"])


def test_network_error_is_part_of_the_reason(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: True
    pair.start("a")
    pair.ends["a"].on_send_error("Connection refused")
    pair.run_until(30)
    assert pair.events["a"] == [
        Held(
            "no heartbeats through UDP port 6784 from host2 for 5 s "
            "(10.0.0.2 answered: Connection refused): is the port blocked?"
        )
    ]


@pytest.mark.parametrize(
    ("sub_tag", "body"),
    [
        (0, b""),
        (0, b"\0\0\0\0"),
        (0, b"\0\0\0\0\0"),
        (0, b"\0\0\0\0\x09"),
        (1, b"\0\0\0\0\1"),
        (0, b"\7\0\0\0\1"),
    ],
)
def test_malformed_control_message_acknowledges_nothing(pair: Pair, sub_tag: int, body: bytes) -> None:
    end = pair.ends["a"]
    end.start(START)
    end.receive_control(sub_tag, body, START + 1)
    pair.loses = lambda now, sender, kind: True
    pair.run_until(10)
    assert isinstance(pair.events["a"][-1], Held)


def test_a_heartbeat_between_other_peers_is_ignored(pair: Pair) -> None:
    third_peer = connection(3, neighbour(1))
    third_peer.start(START)
    event = third_peer.next_event()
    assert isinstance(event, HeartbeatReady)
    heartbeat = decode_heartbeat(event.frame)
    assert heartbeat is not None
    pair.ends["a"].receive_heartbeat(heartbeat, START)
    assert pair.ends["a"].next_event() is None


@pytest.mark.parametrize(
    ("features", "dialled", "port"),
    [
        ({"VxlanPort": "7000"}, 6783, 7000),
        ({}, 7783, 7784),
        ({}, None, 6784),
        ({"VxlanPort": "0"}, None, 6784),
        ({"VxlanPort": "99999"}, None, 6784),
        ({"VxlanPort": "²"}, None, 6784),
    ],
)
def test_remote_port(features: dict[str, str], dialled: int | None, port: int) -> None:
    assert remote_port(features, dialled_port=dialled, own_port=6784) == port


@pytest.mark.parametrize(
    ("changes", "offered", "is_sealed", "reason"),
    [
        ({}, ("vxlan", "sleeve"), False, None),
        ({}, ("fastdp", "sleeve"), False, "the peer does not offer it"),
        ({}, ("vxlan", "sleeve"), True, "it does not encrypt"),
        ({"address": "fe80::1"}, ("vxlan",), False, None),
        (
            {"udp_port": 7784},
            ("vxlan",),
            False,
            "host2 uses UDP port 7784 for it, we use 6784: all hosts need the same --port",
        ),
    ],
)
def test_obstacles_are_reported(
    changes: dict[str, object], offered: tuple[str, ...], is_sealed: bool, reason: str | None
) -> None:
    obstacle = find_obstacle(neighbour(2, **changes), offered, own_port=6784, is_sealed=is_sealed)
    assert (None if obstacle is None else obstacle.text) == reason


# Many neighbours, and busy routers


def slow_pair(a_wants: int = 50, b_wants: int = 50) -> Pair:
    pair = Pair()
    pair.ends["a"].request_interval(a_wants, START)
    pair.ends["b"].request_interval(b_wants, START)
    pair.start("a", "b")
    pair.run_until(100)
    pair.events, pair.heartbeats = {"a": [], "b": []}, {"a": [], "b": []}
    return pair


@pytest.mark.parametrize(("b_wants", "interval_s"), [(50, 50), (20, 20), (5, 5)])
def test_both_ends_use_the_shorter_interval(b_wants: int, interval_s: int) -> None:
    """Releases up to commit aa0c403 (0.2.0) request no interval, which means 5 s."""
    pair = slow_pair(50, b_wants)
    pair.run_until(1100)
    for name in "ab":
        assert (
            900 / interval_s <= sum(kind is PLAIN for _, kind in pair.heartbeats[name]) <= 1120 / interval_s
        )
        assert pair.events[name] == []


def test_broken_path_with_a_long_interval_is_held_and_returns_to_the_shortest() -> None:
    pair = slow_pair()
    pair.loses = lambda now, sender, kind: sender == "a"
    pair.run_until(100 + 68 + 8)
    for name in "ab":
        assert IntervalChanged(1) in pair.events[name]
        assert any(isinstance(event, Held) for event in pair.events[name])


@pytest.mark.parametrize("is_broken", [False, True])
def test_requesting_the_shortest_interval_checks_the_path_immediately(is_broken: bool) -> None:
    pair = slow_pair()
    pair.loses = lambda now, sender, kind: is_broken and sender == "b"
    pair.ends["a"].request_interval(5, pair.now)
    pair.settle()
    pair.run_until(108.1)
    assert [end.is_working for end in pair.ends.values()] == [not is_broken] * 2


def test_stalled_router_reads_queued_replies_before_holding_the_path(pair: Pair) -> None:
    pair.start("a", "b")
    pair.now += 20
    for end in pair.ends.values():
        end.on_wake(pair.now)
    pair.settle()
    pair.run_until(60)
    assert pair.events == {"a": [Established()], "b": [Established()]}


def test_slow_replies_cause_neither_a_heartbeat_flood_nor_a_black_hole() -> None:
    ends = connection(1, neighbour(2)), connection(2, neighbour(1))
    in_flight: deque[tuple[float, VxlanConnection, object]] = deque()
    events, heartbeats = [], 0
    for end in ends:
        end.start(0)
    for now in (step / 10 for step in range(1200)):
        while in_flight and in_flight[0][0] <= now:
            match in_flight.popleft():
                case _, end, HeartbeatReady(frame=frame) if heartbeat := decode_heartbeat(frame):
                    end.receive_heartbeat(heartbeat, now)
                case _, end, ControlReady(sub_tag=sub_tag, body=body):
                    end.receive_control(sub_tag, body, now)
        for end, other in (ends, ends[::-1]):
            end.on_wake(now)
            for event in iter(end.next_event, None):
                heartbeats += isinstance(event, HeartbeatReady)
                if isinstance(event, HeartbeatReady | ControlReady):
                    in_flight.append((now + 2, other, event))
                else:
                    events.append(event)
    assert events == [Established()] * 2
    assert heartbeats < 2 * 120 / 2


def test_interval_grows_with_the_number_of_neighbours_until_several_paths_fail() -> None:
    pace = HeartbeatPace()
    assert [pace.interval_s(count, 0) for count in (1, 11, 12, 199)] == [5, 5, 10, 50]
    assert [pace.on_silence(now) for now in (0, 20, 21, 22, 23)] == [False, False, False, True, False]
    assert [pace.interval_s(199, now) for now in (23, 38)] == [5, 50]


def test_overloaded_router_does_not_check_all_paths() -> None:
    pace = HeartbeatPace()
    assert not any(pace.on_silence(now, latency_s=1.0) for now in range(10))
    assert pace.interval_s(199, 10) == 50


def test_a_long_interval_allows_for_a_longer_delay() -> None:
    pair = slow_pair()
    pair.loses = lambda now, sender, kind: True
    heard_at = min(end._proven_at for end in pair.ends.values()) - START
    pair.run_until(heard_at + 65)
    assert all(end.is_working for end in pair.ends.values())


def test_held_path_recovers_although_the_other_end_never_held_it(pair: Pair) -> None:
    """The other end sends a heartbeat for only every third one of the probation."""
    pair.start("a", "b")
    pair.ends["a"]._hold_overdue(pair.now)
    pair.run_until(20)
    assert pair.ends["a"].is_working and pair.events["b"] == [Established()]
