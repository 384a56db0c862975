"""Detection of a lower path MTU and of black holes by large heartbeats."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import pairwise

import pytest

from tests.unit.router.datapath.vxlan.pairs import (
    FULL_SIZE,
    MTU,
    PLAIN,
    START,
    Loss,
    Pair,
    connection,
    neighbour,
    small_heartbeat,
)
from weave_cli.router.datapath.overlay.interface import BlackHole, Established, Held, PathMtuChanged
from weave_cli.router.datapath.vxlan.connection import HeartbeatReady
from weave_cli.router.datapath.vxlan.heartbeat import encode_acknowledgement


def test_large_heartbeats_fill_the_mtu() -> None:
    end = connection(1, neighbour(2))
    end.start(START)
    plain = end.next_event()
    assert isinstance(plain, HeartbeatReady) and plain.kind is PLAIN and len(plain.frame) < 60
    assert end.next_event() is None, "no large heartbeats before small ones get through"
    end.receive_heartbeat(small_heartbeat(number=1), START)
    end.receive_control(0, encode_acknowledgement(small_heartbeat(number=1)), START)
    frames = {
        event.kind: event.frame for event in iter(end.next_event, None) if isinstance(event, HeartbeatReady)
    }
    assert len(frames.pop(FULL_SIZE)) == 14 + MTU and not frames


def test_large_heartbeats_alone_do_not_establish_the_path() -> None:
    end = connection(1, neighbour(2))
    end.start(START)
    large = replace(small_heartbeat(number=1), kind=FULL_SIZE)
    end.receive_heartbeat(large, START)
    end.receive_control(0, encode_acknowledgement(large), START)
    assert Established() not in list(iter(end.next_event, None)) and not end.is_working


def test_large_heartbeats_are_infrequent_on_a_healthy_path(pair: Pair) -> None:
    pair.start("a", "b")
    pair.run_until(300)
    times = [when for when, kind in pair.heartbeats["a"] if kind is FULL_SIZE]
    assert all(9 <= later - earlier <= 15 for earlier, later in pairwise(times))
    assert times[0] == 0 and len(times) > 20
    assert len(pair.heartbeats["a"]) < 1.55 * len([kind for _, kind in pair.heartbeats["a"] if kind is PLAIN])


def list_large(pair: Pair, name: str) -> list[float]:
    return [when for when, kind in pair.heartbeats[name] if kind is not PLAIN]


def test_only_an_end_that_sends_frames_keeps_sending_large_heartbeats(pair: Pair) -> None:
    pair.busy = "a"
    pair.start("a", "b")
    pair.run_until(600)
    assert len(list_large(pair, "a")) > 50 and len(list_large(pair, "b")) == 5
    small = [when for when, kind in pair.heartbeats["b"] if kind is PLAIN]
    assert all(later - earlier <= 5.5 for earlier, later in pairwise(small))


@pytest.mark.parametrize(("has_sleeve", "limit_s"), [(True, 7), (False, 12)])
def test_one_frame_reveals_a_black_hole_in_an_idle_path(pair: Pair, has_sleeve: bool, limit_s: int) -> None:
    pair.busy = ""
    pair.start("a", "b")
    pair.run_until(10)
    pair.loses = black_hole_from("a")
    pair.run_until(30)
    assert list_large(pair, "a") == [0]
    pair.ends["a"].on_traffic()
    if has_sleeve:
        pair.ends["a"].check(pair.now)
        pair.settle()
        assert list_large(pair, "a") == [0, 30]
    pair.run_until(30 + limit_s)
    assert all(end.has_black_hole for end in pair.ends.values())


def test_black_hole_in_a_path_that_stays_idle_is_found_in_minutes(pair: Pair) -> None:
    pair.busy = ""
    pair.start("a", "b")
    pair.loses = black_hole_from("a")
    pair.run_until(140)
    assert all(end.has_black_hole for end in pair.ends.values())


def test_idle_path_is_tested_again_after_an_outage(pair: Pair) -> None:
    pair.busy = ""
    pair.start("a", "b")
    pair.loses = lambda now, sender, kind: True
    pair.run_until(20)
    pair.loses = black_hole_from("a")
    pair.run_until(60)
    assert all(end.has_black_hole for end in pair.ends.values())


def test_lost_full_size_heartbeats_report_a_lower_path_mtu(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: kind is FULL_SIZE
    pair.start("a", "b")
    pair.run_until(11)
    assert pair.events["a"] == [Established()]
    pair.run_until(30)
    established, changed = pair.events["a"]
    assert established == Established()
    assert isinstance(changed, PathMtuChanged) and changed.has_lower_mtu
    assert changed.text.startswith("the path MTU to host2 is lower than our MTU 1450")
    assert pair.ends["a"].attributes() == {"name": "vxlan", "mtu": 1450, "path_mtu": "narrower"}


def black_hole_from(*senders: str) -> Loss:
    """A path that silently drops all large heartbeats from these senders."""
    return lambda now, sender, kind: sender in senders and kind is not PLAIN


@pytest.mark.parametrize("senders", ["a", "b", "ab"])
def test_black_hole_is_reported_at_both_ends(pair: Pair, senders: str) -> None:
    pair.loses = black_hole_from(*senders)
    pair.start("a", "b")
    pair.run_until(6)
    assert pair.events == {"a": [Established()], "b": [Established()]}
    pair.run_until(12)
    for name, other in (("a", "host2"), ("b", "host1")):
        black_hole = pair.events[name][-1]
        direction = f"to {other}" if name in senders else f"from {other}"
        assert isinstance(black_hole, BlackHole)
        assert black_hole.reason.startswith(f"packets of our MTU 1450 {direction} are silently dropped")
        assert pair.ends[name].is_working and pair.ends[name].has_black_hole
    pair.run_until(900)
    assert all(sum(isinstance(event, BlackHole) for event in events) <= 2 for events in pair.events.values())


def test_path_that_delivers_fragments_stays_in_use(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: kind is FULL_SIZE
    pair.start("a", "b")
    pair.run_until(300)
    assert not any(isinstance(event, BlackHole) for event in pair.events["a"] + pair.events["b"])
    plain = [when for when, kind in pair.heartbeats["a"] if kind is PLAIN and when > 20]
    assert all(later - earlier > 4 for earlier, later in pairwise(plain)), "no black hole is suspected"


def test_black_hole_clears_after_large_heartbeats_arrive_for_a_while(pair: Pair) -> None:
    pair.loses = black_hole_from("a")
    pair.start("a", "b")
    pair.run_until(100)
    pair.loses = lambda now, sender, kind: False
    pair.run_until(104)
    assert pair.ends["a"].has_black_hole and pair.ends["b"].has_black_hole
    pair.run_until(115)
    for name in "ab":
        assert pair.events[name][-1] == Established() and not pair.ends[name].has_black_hole
    assert pair.ends["a"].attributes() == {"name": "vxlan", "mtu": 1450}


def test_held_path_recovers_with_its_black_hole(pair: Pair) -> None:
    pair.loses = black_hole_from("a")
    pair.start("a", "b")
    pair.run_until(50)
    pair.loses = lambda now, sender, kind: True
    pair.run_until(100)
    assert isinstance(pair.events["a"][-1], Held) and isinstance(pair.events["b"][-1], Held)
    pair.loses = black_hole_from("a")
    pair.run_until(130)
    for name in "ab":
        assert isinstance(pair.events[name][-1], BlackHole), "never reported as healthy"
        assert not any(isinstance(event, Established) for event in pair.events[name][1:])


def test_intermittent_black_hole_flaps_less_over_time(pair: Pair) -> None:
    pair.loses = lambda now, sender, kind: kind is not PLAIN and now % 60 < 30
    pair.start("a", "b")
    pair.run_until(3600)
    assert 2 <= sum(isinstance(event, BlackHole) for event in pair.events["a"]) <= 10


def test_random_loss_is_not_mistaken_for_a_black_hole(pair: Pair) -> None:
    rng = random.Random(11)
    pair.loses = lambda now, sender, kind: rng.random() < 0.2
    pair.start("a", "b")
    pair.run_until(3600)
    assert not any(isinstance(event, BlackHole) for event in pair.events["a"] + pair.events["b"])


def test_malformed_black_hole_messages_are_ignored() -> None:
    end = connection(1, neighbour(2))
    end.start(START)
    end.receive_control(1, b"", START)
    end.receive_control(1, b"\2", START)
    end.receive_control(2, b"\1", START)
    assert not end.has_black_hole


def test_kernel_path_mtu_is_reported_immediately_and_withdrawn_when_heartbeats_arrive(pair: Pair) -> None:
    end = pair.ends["a"]
    pair.loses = lambda now, sender, kind: kind is FULL_SIZE
    end.on_path_mtu(1400, START)
    pair.start("a", "b")
    assert end.attributes() == {"name": "vxlan", "mtu": 1450, "path_mtu": 1350}
    pair.loses = lambda now, sender, kind: False
    pair.run_until(6)
    # The kernel keeps its cached path MTU, but acknowledged heartbeats take precedence.
    end.on_path_mtu(1400, pair.now)
    assert end.attributes() == {"name": "vxlan", "mtu": 1450}
    lowered, _, restored = pair.events["a"]
    assert isinstance(lowered, PathMtuChanged) and "WEAVE_MTU=1350" in lowered.text
    assert isinstance(restored, PathMtuChanged) and not restored.has_lower_mtu


def test_sufficient_path_mtu_is_not_reported(pair: Pair) -> None:
    pair.ends["a"].on_path_mtu(1500, START)
    pair.start("a", "b")
    pair.run_until(100)
    assert pair.events["a"] == [Established()]
    assert pair.ends["a"].attributes() == {"name": "vxlan", "mtu": 1450}
