"""When the start of a container failed, and which failures count as recent."""

import os
from datetime import datetime

import pytest

from weave_cli.engine.recovery import FailedContainer
from weave_cli.plugin.recovery.failure_times import find_failure_time, find_first_recent

_STOPPED = datetime.fromisoformat("2026-01-01T00:00:00Z").timestamp()
_FAILED = FailedContainer(
    "c", "db", "", has_restart_policy=False, stopped_at="2026-01-01T00:00:00.000000001Z"
)


@pytest.mark.parametrize(
    ("saved_after_s", "docker_started_after_s", "expected_s"),
    [
        (7200, -500, 7200),  # a backup took two hours
        (7200, 7195, 0),  # Docker saved the file at its own start
        (None, -500, 0),  # the plugin cannot see the file
    ],
)
def test_the_state_file_shows_when_the_start_failed(
    tmp_path, saved_after_s, docker_started_after_s, expected_s
):
    if saved_after_s is not None:
        (tmp_path / "c").mkdir()
        (file := tmp_path / "c/config.v2.json").touch()
        os.utime(file, (0, _STOPPED + saved_after_s))
    assert find_failure_time(_FAILED, tmp_path, _STOPPED + docker_started_after_s) == _STOPPED + expected_s


def test_a_long_series_of_failures_counts_as_a_whole():
    series = range(8000, 9990, 30)
    assert find_first_recent([100, 7000, *series], 10_000) == 8000
    assert find_first_recent(series, 20_000) == 20_000
