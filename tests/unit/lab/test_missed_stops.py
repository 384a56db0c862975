"""The random steps excuse a refused `weave network rm` only as far as the manual does."""

import pytest

from tests.lab.addresses.missed_stops import MissedStops
from tests.lab.addresses.random_steps import parse_rounds
from tests.unit.lab.sample_hosts import DB, make_host

_RUN = "docker run -d --init --rm --name x1 --net wiki busybox sleep 1d"
_REFUSAL = "network weave has containers on host1"


@pytest.mark.parametrize(
    ("step", "error", "later_s", "is_excused"),
    [
        ("host1! kill-engine", _REFUSAL, 39, True),
        ("host1! kill-engine", _REFUSAL, 41, False),
        ("host1! kill-engine", f"{_REFUSAL}, host2", 1, False),
        ("host1! kill-engine", "network wiki has containers on host1", 1, False),
        ("host1! kill-engine", "there is no network weave", 1, False),
        (f"host1! kill-engine\n& host1$ {_RUN}", "network wiki has containers on host1", 1, True),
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


def test_a_new_container_ends_the_excuse():
    stops = MissedStops()
    kill, start = parse_rounds("host1! kill-engine\nhost1$ docker start a1")
    stops.note_round(kill, [make_host(1, DB)], [make_host(1)], now=0)
    stops.note_round(start, [make_host(1)], [make_host(1, DB)], now=1)
    assert not stops.excuses(_REFUSAL, 2)
