"""When the start of a container failed, and which failures count as recent."""

import math

import pytest

from weave_cli.engine.event_log import MAX_EVENTS, PastEvent
from weave_cli.engine.restarts.failed_starts import FailedContainer
from weave_cli.plugin.failed_starts.failure_times import find_failure_time, find_first_recent

_UNKNOWN = -math.inf
_FAILED = FailedContainer(
    "c",
    "db",
    "",
    has_restart_policy=False,
    stopped_at="1970-01-01T00:16:40.000000001Z",  # 1000
    networks=frozenset({"weave"}),
    is_newly_connected=False,
    needs=frozenset(),
)
_STOP = [PastEvent(999, "kill", "c"), PastEvent(1001, "disconnect", "c", "weave")]


@pytest.mark.parametrize(
    ("saved_at", "events", "docker_started_at", "expected"),
    [
        pytest.param(8000, _STOP, 0, 8000, id="a long backup"),
        pytest.param(8000, [], 7995, _UNKNOWN, id="saved by Docker's start"),
        pytest.param(8000, [PastEvent(8001, "start", "x")], 7995, _UNKNOWN, id="saved before any start"),
        pytest.param(
            8000, [PastEvent(7999, "start", "x")], 7995, 8000, id="failed soon after Docker's start"
        ),
        pytest.param(500, _STOP, 900, _UNKNOWN, id="saved before its last run ended"),
        pytest.param(_UNKNOWN, _STOP, 0, 1000, id="no file"),
        pytest.param(
            _UNKNOWN, [PastEvent(1100, "start", "x")], 1050, _UNKNOWN, id="no file, Docker restarted"
        ),
        pytest.param(8000, MAX_EVENTS * [PastEvent(8001, "exec_die", "x")], 0, _UNKNOWN, id="events lost"),
        pytest.param(8000, MAX_EVENTS * [PastEvent(7999, "exec_die", "x")], 0, 8000, id="older events lost"),
    ],
)
def test_the_state_file_shows_when_the_start_failed(saved_at, events, docker_started_at, expected):
    assert find_failure_time(_FAILED, saved_at, events, docker_started_at) == expected


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (PastEvent(8000.1, "update", "c"), _UNKNOWN),
        (PastEvent(8000.1, "rename", "c"), _UNKNOWN),
        (PastEvent(8000.1, "disconnect", "c", "other"), _UNKNOWN),
        (PastEvent(8000.1, "disconnect", "c", "weave"), 8000),  # Docker cleans up after the failure
        (PastEvent(8000.1, "rename", "x"), 8000),
        (PastEvent(7990, "rename", "c"), 8000),
    ],
)
def test_a_later_change_is_not_a_failure(event, expected):
    assert find_failure_time(_FAILED, 8000, [*_STOP, event], 0) == expected


@pytest.mark.parametrize(("fingerprint", "expected"), [("same", 8000), ("changed", _UNKNOWN)])
def test_a_fingerprint_replaces_lost_events(fingerprint, expected):
    failed = _FAILED._replace(fingerprint=fingerprint)
    events = MAX_EVENTS * [PastEvent(8001, "exec_die", "x")]
    assert find_failure_time(failed, 8000, events, 0, {"same"}) == expected
    assert find_failure_time(failed, 8000, events, 7995, {"same"}) == _UNKNOWN


def test_a_reconnection_is_not_a_failure():
    assert find_failure_time(_FAILED._replace(is_newly_connected=True), 8000, _STOP, 0) == _UNKNOWN


def test_a_long_series_of_failures_counts_as_a_whole():
    series = range(8000, 9990, 30)
    assert find_first_recent([100, 7800, *series, _UNKNOWN], 10_000) == 8000
    assert find_first_recent(series, 20_000) > 20_000
