"""Polling with a time limit."""

import pytest

from weave_cli.base import clock


@pytest.mark.parametrize(
    ("limit_s", "attempt_s", "starts"),
    [(0, 0, [0]), (4, 0, [0, 2, 4]), (5, 0, [0, 2, 4, 6]), (5, 2, [0, 4]), (5, 60, [0])],
)
def test_the_last_attempt_is_the_first_that_ends_after_the_limit(monkeypatch, limit_s, attempt_s, starts):
    elapsed = []
    monkeypatch.setattr(clock, "read_steady", lambda: sum(elapsed))
    seen = []
    for _ in clock.poll(limit_s, 2, sleep=elapsed.append):
        seen.append(sum(elapsed))
        elapsed.append(attempt_s)
    assert seen == starts
    assert sum(elapsed) == starts[-1] + attempt_s  # no sleep follows the last attempt
