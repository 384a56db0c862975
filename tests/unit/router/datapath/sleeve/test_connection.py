"""The sleeve state machine: two ends connected by a simulated path with a given MTU."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.unit.router.datapath.sleeve.pairs import ADDRESSES, START, UID, Pair, connection
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    FRAGMENTATION_TEST_LEN,
    HEARTBEAT_LEN,
    encode_heartbeat,
    zero_frame,
)
from weave_cli.router.datapath.overlay.interface import ControlReady, Established, Failed
from weave_cli.router.datapath.sleeve.connection import LinkChanged, SleeveLink, SpecialReady


def link_of(pair: Pair, name: str) -> SleeveLink:
    return pair.ends[name].link


@pytest.mark.parametrize(("is_sealed", "mtu"), [(False, 1438), (True, 1414)], ids=["plain", "sealed"])
def test_working_path_is_established_and_measured_immediately(is_sealed: bool, mtu: int) -> None:
    pair = Pair(is_sealed=is_sealed)
    pair.start("a", "b")
    assert pair.now == START
    assert pair.events["b"] == [Established()]
    # The accepting end was not ready for the first heartbeat of `a`, so it is not acknowledged yet.
    pair.run_until(0.5)
    assert pair.events["a"] == [Established()]
    for name, other in (("a", "b"), ("b", "a")):
        assert link_of(pair, name) == SleeveLink(
            address=ADDRESSES[other], mtu=mtu, max_payload=1472, fragments_pass=True
        )
        assert pair.ends[name].attributes() == {"name": "sleeve", "mtu": mtu}
        assert pair.ends[name].is_working


def test_accepting_end_waits_for_the_address_and_replies_immediately() -> None:
    pair = Pair()
    pair.start("b")
    assert pair.specials["b"] == [] and link_of(pair, "b").address is None
    pair.start("a")
    assert pair.heartbeats("b") == [0] and link_of(pair, "b").address == ADDRESSES["a"]


def test_heartbeats_are_fast_until_acknowledged_then_slow() -> None:
    pair = Pair()
    pair.loses = lambda now, sender, length: now < START + 1.8
    pair.start("a")
    pair.start("b")
    pair.run_until(25)
    assert pair.heartbeats("a") == [0, 0.5, 1, 1.5, 2, 12, 22]
    assert pair.heartbeats("b") == [2, 12, 22]
    assert all(dont_fragment for _, length, dont_fragment in pair.specials["a"] if length == HEARTBEAT_LEN)


def test_first_received_heartbeat_is_acknowledged_once() -> None:
    pair = Pair()
    pair.start("b", "a")
    pair.run_until(100)
    for name in "ab":
        assert [body for _, sub_tag, body in pair.controls[name] if sub_tag == 1] == [b""]


def test_each_direction_is_established_separately() -> None:
    pair = Pair()
    pair.loses = lambda now, sender, length: sender == "b"
    pair.start("b", "a")
    pair.run_until(30)
    assert pair.events == {"a": [Established()], "b": []}
    assert pair.ends["a"].is_working and not pair.ends["b"].is_working
    assert pair.ends["a"].waits_for == ""
    assert pair.ends["b"].waits_for == "host-a has not acknowledged our UDP heartbeats"
    assert pair.heartbeats("b")[:3] == [0, 0.5, 1]


def test_path_fails_after_a_minute_of_silence() -> None:
    pair = Pair()
    pair.start("b", "a")
    pair.loses = lambda now, sender, length: True
    pair.run_until(59.9)
    assert pair.events["a"] == [Established()]
    pair.run_until(61)
    assert pair.events["a"] == [
        Established(),
        Failed("timed out waiting for UDP heartbeat from host-b at 10.0.0.2:6783: is UDP blocked?"),
    ]
    assert pair.ends["a"].next_wake() is None and not pair.ends["a"].is_working


def test_send_error_is_part_of_the_failure_reason() -> None:
    end = connection("b", "a")
    end.start(START)
    assert end.waits_for == "waiting for UDP heartbeat from host-a at 10.0.0.1, any port"
    end.on_send_error("No route to host")
    assert end.waits_for.endswith("(No route to host)")
    end.on_wake(START + 60)
    assert end.next_event() == LinkChanged(end.link)
    assert end.next_event() == Failed(
        "timed out waiting for UDP heartbeat from host-a at 10.0.0.1, any port (No route to host): "
        "is UDP blocked?"
    )
    assert end.waits_for == ""


def test_address_change_behind_a_nat_is_followed() -> None:
    pair = Pair()
    pair.start("b", "a")
    pair.addresses["a"] = ("192.0.2.7", 40001)
    pair.run_until(11)
    assert link_of(pair, "b").address == ("192.0.2.7", 40001)
    assert link_of(pair, "a").address == ADDRESSES["b"]


def test_heartbeat_of_another_connection_is_ignored() -> None:
    end = connection("b", "a")
    end.start(START)
    assert end.next_event() == LinkChanged(end.link)
    end.receive_special(encode_heartbeat(UID + 1), ADDRESSES["a"], START)
    assert end.next_event() is None and end.link.address is None


def test_input_before_the_start_is_ignored() -> None:
    end = connection("a", "b")
    end.receive_special(encode_heartbeat(UID), ADDRESSES["b"], START)
    end.receive_control(1, b"", START)
    end.on_path_mtu(1500, START)
    end.on_wake(START)
    assert end.next_event() is None and end.next_wake() is None


def test_fragments_are_tested_every_five_minutes_and_not_trusted_meanwhile() -> None:
    pair = Pair()
    pair.start("b", "a")
    pair.fragments = False
    pair.run_until(299)
    assert link_of(pair, "a").fragments_pass
    pair.run_until(301)
    assert not link_of(pair, "a").fragments_pass
    pair.fragments = True
    pair.run_until(601)
    assert link_of(pair, "a").fragments_pass
    tests = [
        (round(when), dont_fragment)
        for when, length, dont_fragment in pair.specials["a"]
        if length == FRAGMENTATION_TEST_LEN
    ]
    assert tests == [(0, False), (300, False), (600, False)]


def test_fragmentation_test_frame_must_be_all_zeros() -> None:
    end = connection("a", "b")
    end.start(START)
    while end.next_event() is not None:
        pass
    end.receive_special(zero_frame(60000) + b"\1", ADDRESSES["b"], START)
    assert end.next_event() is None
    end.receive_special(zero_frame(60001), ADDRESSES["b"], START)
    assert end.next_event() == ControlReady(2, b"")


def test_repeated_acknowledgement_does_not_repeat_the_probes() -> None:
    pair = Pair()
    pair.start("b", "a")
    before = len(pair.specials["a"])
    pair.ends["a"].receive_control(1, b"", pair.now)
    assert pair.ends["a"].next_event() is None and len(pair.specials["a"]) == before


@pytest.mark.parametrize(("sub_tag", "body"), [(0, b""), (4, b"xy"), (3, b""), (3, b"\1"), (255, bytes(99))])
def test_unknown_and_truncated_control_messages_are_ignored(sub_tag: int, body: bytes) -> None:
    pair = Pair()
    pair.start("b", "a")
    before = link_of(pair, "a")
    pair.ends["a"].receive_control(sub_tag, body, pair.now)
    assert link_of(pair, "a") == before and pair.ends["a"].next_event() is None


@given(st.integers(0, 600), st.booleans())
def test_mtu_of_a_silently_dropping_path_is_found(reduction: int, is_sealed: bool) -> None:
    pair = Pair(path_mtu=1500 - reduction, is_sealed=is_sealed)
    pair.start("b", "a")
    pair.run_until(40)
    assert link_of(pair, "a").mtu == 1500 - reduction - pair.overhead
    assert link_of(pair, "a").max_payload == 1500 - reduction - 28


@pytest.mark.parametrize("path_mtu", [0, 1, 68, 300])
def test_absurdly_small_path_mtu_is_handled(path_mtu: int) -> None:
    end = connection("a", "b")
    end.start(START)
    end.on_path_mtu(path_mtu, START)
    while (event := end.next_event()) is not None:
        if isinstance(event, SpecialReady):
            assert len(event.frame) >= 14


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["special", "control", "mtu", "wake"]),
            st.binary(max_size=40) | st.integers(0, 65535).map(bytes),
            st.integers(0, 255),
        ),
        max_size=30,
    )
)
def test_arbitrary_input_does_not_crash(inputs: list[tuple[str, bytes, int]]) -> None:
    end, now = connection("a", "b"), START
    end.start(now)
    for kind, data, number in inputs:
        now += number / 10
        match kind:
            case "special":
                end.receive_special(data, ADDRESSES["b"], now)
            case "control":
                end.receive_control(number, data, now)
            case "mtu":
                end.on_path_mtu(len(data), now)
            case _:
                end.on_wake(now)
        while end.next_event() is not None:
            pass
    assert 68 <= end.link.mtu <= 65535 and end.link.max_payload <= 65507


def test_slow_heartbeats_survive_nat_expiry_and_speed_up_immediately() -> None:
    pair = Pair()
    pair.start("a", "b")
    pair.loses = lambda now, sender, length: sender == "b" and now - START - pair.heartbeats("a")[-1] > 30
    for end in pair.ends.values():
        end.slow_down(10, pair.now)
    pair.run_until(2000)
    assert pair.events == {"a": [Established()], "b": [Established()]}
    assert len(pair.heartbeats("a")) < 25
    pair.loses = lambda now, sender, length: True
    pair.ends["a"].slow_down(1, pair.now)
    pair.settle()
    assert pair.heartbeats("a")[-1] == 2000
    pair.run_until(2061)
    assert isinstance(pair.events["a"][-1], Failed)
