from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from weave_cli.router.datapath.overlay.switch import BestChanged, NoneWorks, OverlaySwitch


def both() -> OverlaySwitch:
    return OverlaySwitch(("vxlan", "sleeve"), {})


@pytest.fixture
def switch() -> OverlaySwitch:
    return both()


def test_first_working_overlay_is_used_until_a_better_one_works(switch: OverlaySwitch) -> None:
    assert switch.established("sleeve") == BestChanged(None, "sleeve")
    assert switch.established("vxlan") == BestChanged("sleeve", "vxlan")
    assert switch.fallback_reasons() == {}


@pytest.mark.refrains("change the overlay")
def test_worse_overlay_changes_nothing(switch: OverlaySwitch) -> None:
    switch.established("vxlan")
    assert not switch.works("sleeve")
    assert switch.established("sleeve") is None
    assert switch.works("sleeve")
    assert switch.failed("sleeve", "silence") is None
    assert not switch.works("sleeve")
    assert (switch.best, switch.fallback_reasons()) == ("vxlan", {})


def test_held_overlay_is_replaced_and_can_recover(switch: OverlaySwitch) -> None:
    switch.established("sleeve")
    switch.established("vxlan")
    assert switch.held("vxlan", "no heartbeats") == BestChanged("vxlan", "sleeve")
    assert switch.fallback_reasons() == {"vxlan": "no heartbeats"}
    assert switch.established("vxlan") == BestChanged("sleeve", "vxlan")
    assert switch.fallback_reasons() == {}


def test_overlay_with_a_black_hole_is_the_last_resort(switch: OverlaySwitch) -> None:
    switch.established("vxlan")
    assert switch.found_black_hole("vxlan", "large ones get lost") is None
    assert (switch.best, switch.has_black_hole("vxlan"), switch.works("vxlan")) == ("vxlan", True, True)
    assert switch.established("sleeve") == BestChanged("vxlan", "sleeve")
    assert switch.fallback_reasons() == {"vxlan": "large ones get lost"}
    assert switch.failed("sleeve", "silence") == BestChanged("sleeve", "vxlan")
    assert switch.established("vxlan") is None and not switch.has_black_hole("vxlan")


def test_overlay_is_preferred_again_after_its_black_hole_clears(switch: OverlaySwitch) -> None:
    switch.established("sleeve")
    assert switch.found_black_hole("vxlan", "large ones get lost") is None
    assert switch.established("vxlan") == BestChanged("sleeve", "vxlan")
    assert switch.fallback_reasons() == {}


def test_failed_overlay_does_not_recover(switch: OverlaySwitch) -> None:
    switch.established("sleeve")
    assert switch.failed("vxlan", "no entry") is None
    assert switch.established("vxlan") is None
    assert switch.fallback_reasons() == {"vxlan": "no entry"}


def test_connection_stays_up_while_an_overlay_is_pending(switch: OverlaySwitch) -> None:
    switch.established("vxlan")
    assert switch.held("vxlan", "no heartbeats") == BestChanged("vxlan", None)
    assert switch.fallback_reasons() == {"vxlan": "no heartbeats"}
    assert switch.established("sleeve") == BestChanged(None, "sleeve")


def test_connection_ends_with_all_reasons_when_no_overlay_is_left(switch: OverlaySwitch) -> None:
    switch.held("vxlan", "no heartbeats")
    over = switch.failed("sleeve", "timed out")
    assert over == NoneWorks("vxlan: no heartbeats; sleeve: timed out")
    assert switch.established("vxlan") is None and switch.best is None, "the end is final"


def test_untried_overlay_is_reported_with_its_reason() -> None:
    switch = OverlaySwitch(("sleeve",), {"vxlan": "the peer does not offer it"})
    switch.established("sleeve")
    assert switch.fallback_reasons() == {"vxlan": "the peer does not offer it"}
    assert switch.failed("sleeve", "timed out") == NoneWorks(
        "vxlan: the peer does not offer it; sleeve: timed out"
    )


def test_held_overlay_is_still_tried_but_a_failed_one_is_not(switch: OverlaySwitch) -> None:
    assert switch.is_tried("vxlan") and not switch.is_tried("wireguard")
    switch.held("vxlan", "no heartbeats")
    assert switch.is_tried("vxlan")
    switch.failed("vxlan", "no device")
    assert not switch.is_tried("vxlan")


def test_held_and_unknown_overlays_are_not_pending(switch: OverlaySwitch) -> None:
    assert switch.may_yet_work("vxlan")
    switch.held("vxlan", "no heartbeats")
    assert not switch.may_yet_work("vxlan") and not switch.may_yet_work("awsvpc")


_CALLS = st.lists(
    st.tuples(
        st.sampled_from(["established", "found_black_hole", "held", "failed"]),
        st.sampled_from(["vxlan", "sleeve"]),
    )
)


@given(_CALLS)
@settings(max_examples=300)
def test_reported_changes_track_the_best_overlay(calls: list[tuple[str, str]]) -> None:
    switch, reported, is_over = both(), None, False
    for call, name in calls:
        event = switch.established(name) if call == "established" else getattr(switch, call)(name, "because")
        assert not (is_over and event), "no events after the end"
        match event:
            case BestChanged(before=before, now=now):
                assert before == reported != now
                reported = now
            case NoneWorks():
                is_over, reported = True, None
        assert reported == switch.best
