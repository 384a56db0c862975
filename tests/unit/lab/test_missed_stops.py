"""The random steps excuse a refused `weave network rm` only as far as the manual does."""

import pytest

from tests.lab.addresses.missed_stops import MissedStops
from tests.lab.addresses.random_steps import parse_rounds
from tests.unit.lab.sample_hosts import DB, make_host

_REFUSAL = "network weave has containers on host1"


@pytest.mark.parametrize(
    ("step", "error", "later_s", "is_excused"),
    [
        ("host1! kill-engine", _REFUSAL, 119, True),
        ("host1! kill-engine", _REFUSAL, 121, False),
        ("host1! kill-engine", f"{_REFUSAL}, host2", 1, False),
        ("host1! kill-engine", "network wiki has containers on host1", 1, False),
        ("host1! kill-engine", "there is no network weave", 1, False),
        ("host2! kill-engine", _REFUSAL, 1, False),
        ("host1! isolate", _REFUSAL, 1, False),
        ("host1$ docker rm -f a1", _REFUSAL, 1, False),
    ],
)
def test_refusal_after_the_last_container_has_gone(step, error, later_s, is_excused):
    stops = MissedStops()
    (steps,) = parse_rounds(step)
    stops.note_round(steps, [make_host(1, DB), make_host(2)], [make_host(1), make_host(2)], now=0)
    assert stops.excuses(error, later_s) == is_excused
