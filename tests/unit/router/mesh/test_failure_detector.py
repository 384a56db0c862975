from __future__ import annotations

import pytest

from weave_cli.base.names import PeerName
from weave_cli.router.mesh.failure_detector import SILENCE_LIMIT_S, FailureDetector

ONE, TWO = PeerName(1), PeerName(2)


@pytest.fixture
def detector() -> FailureDetector:
    return FailureDetector()


def test_no_check_is_scheduled_without_connections(detector: FailureDetector) -> None:
    assert detector.check([], 0.0) is None
    assert not detector.silent


def test_next_check_is_when_an_idle_neighbour_could_become_silent(detector: FailureDetector) -> None:
    assert detector.check([(ONE, 0.2, 0), (TWO, 1.0, 1)], 0.0) == pytest.approx(SILENCE_LIMIT_S - 1.0)
    assert not detector.silent


def test_neighbour_that_ignores_probes_is_silent_until_it_responds(detector: FailureDetector) -> None:
    assert detector.check([(ONE, 2.3, 2), (TWO, 0.0, 0)], 0.0) == 1.0
    assert detector.silent == {ONE}
    detector.check([(ONE, 30.0, 30), (TWO, 0.0, 0)], 28.0)
    assert detector.silent == {ONE}
    detector.check([(ONE, 0.5, 0), (TWO, 0.0, 0)], 29.0)
    assert not detector.silent


def test_idle_time_without_unacknowledged_packets_is_not_a_failure(detector: FailureDetector) -> None:
    """This happens after this machine was suspended, or when a busy peer's TCP window is closed."""
    assert detector.check([(ONE, 3600.0, 0), (TWO, 3600.0, 1)], 0.0) == pytest.approx(0.2)
    assert not detector.silent


def test_neighbour_is_responsive_if_one_of_two_connections_is(detector: FailureDetector) -> None:
    """A host that came back has dialled again, and the old connection has not ended yet."""
    for connections in ([(ONE, 9.0, 9), (ONE, 0.1, 0)], [(ONE, 0.1, 0), (ONE, 9.0, 9)]):
        detector.check(connections, 0.0)
        assert not detector.silent


def test_silent_neighbour_is_remembered_when_its_connection_ends(detector: FailureDetector) -> None:
    detector.check([(ONE, 59.0, 59)], 0.0)
    assert detector.check([], 1.0) == 59.0
    assert detector.silent == {ONE}
    assert detector.check([(TWO, 0.0, 0)], 59.5) == pytest.approx(0.5)
    assert detector.silent == {ONE}
    assert detector.check([], 61.0) is None
    assert not detector.silent


def test_silent_neighbour_that_reconnects_is_responsive(detector: FailureDetector) -> None:
    detector.check([(ONE, 59.0, 59)], 0.0)
    detector.check([(ONE, 0.0, 0)], 1.0)
    assert not detector.silent


def test_recently_heard_neighbours_are_skipped_by_the_next_check(
    detector: FailureDetector,
) -> None:
    """With many neighbours the first probe is delayed, so idle times start below zero."""
    assert detector.check([(ONE, -2.0, 0), (TWO, 1.2, 0)], 0.0) == pytest.approx(1.0)
    assert detector.list_recent(1.0) == {ONE}
    assert detector.check([], 1.0) == pytest.approx(3.2)
    assert not detector.list_recent(4.2)
