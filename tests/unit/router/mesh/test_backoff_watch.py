"""When a connection is closed because TCP has backed off."""

from __future__ import annotations

import pytest

from weave_cli.router.mesh.backoff_watch import BackoffWatch
from weave_cli.router.mesh.reachability import Sample


def find_closing_time(backoff_s, echo_age_s):
    """The arguments are functions of the time. Returns None if the connection is kept."""
    watch = BackoffWatch()
    for now in (tick / 5 for tick in range(60)):
        if watch.check([Sample(7, 0.5, 6, 0.001, echo_age_s(now), backoff_s(now))], now):
            return now
    return None


@pytest.mark.acts("close a delayed connection")
def test_connection_is_closed_after_echoes_have_arrived_for_a_while():
    assert find_closing_time(lambda _: 12.8, lambda now: 0.2 if now >= 3 else 5) == 5


@pytest.mark.parametrize(
    ("backoff_s", "echo_age_s"),
    [
        pytest.param(lambda _: 6.4, lambda _: 0.2, id="short backoff"),
        pytest.param(lambda _: 12.8, lambda now: now + 3, id="link is down"),
        pytest.param(lambda _: 12.8, lambda now: now % 3, id="single echoes"),
        pytest.param(lambda _: 12.8, lambda _: None, id="Go router"),
        pytest.param(lambda now: 12.8 if now < 1.5 else 0, lambda _: 0.2, id="replaced or recovered"),
    ],
)
@pytest.mark.refrains("close a delayed connection")
def test_connection_is_kept(backoff_s, echo_age_s):
    assert find_closing_time(backoff_s, echo_age_s) is None
