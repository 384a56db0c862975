"""The random steps excuse a refused `weave network rm` only as far as the manual does."""

import pytest

from tests.lab.addresses.missed_stops import MissedStops
from tests.lab.addresses.random_steps import parse_rounds
from tests.unit.lab.sample_hosts import DB, make_host

_RUN = "docker run -d --init --rm --name x1 --net wiki busybox sleep 1d"
_WEAVE = ("host1", "weave")


@pytest.mark.parametrize(
    ("step", "later_s", "expected"),
    [
        ("host1! kill-engine", 119, {_WEAVE}),
        ("host1! kill-engine", 121, set()),
        (f"host1! kill-engine\n& host1$ {_RUN}", 1, {_WEAVE, ("host1", "wiki")}),
        ("host2! kill-engine", 1, set()),
        ("host1! isolate", 1, set()),
        ("host1$ docker rm -f a1", 1, set()),
    ],
)
def test_the_last_container_has_gone(step, later_s, expected):
    stops = MissedStops()
    (steps,) = parse_rounds(step)
    stops.note_round(steps, [make_host(1, DB), make_host(2)], [make_host(1), make_host(2)], now=0)
    assert stops.list_recent(later_s) == expected


@pytest.mark.parametrize(("seen_at", "expected"), [(6, {_WEAVE}), (25, set())])
def test_a_container_ends_the_excuse_once_the_stale_interfaces_are_gone(seen_at, expected):
    stops = MissedStops()
    kill, start = parse_rounds("host1! kill-engine\nhost1$ docker start a1")
    stops.note_round(kill, [make_host(1, DB)], [make_host(1)], now=0)
    stops.note_round(start, [make_host(1)], [make_host(1, DB)], now=seen_at)
    assert stops.list_recent(seen_at + 1) == expected


@pytest.mark.parametrize(("number", "expected"), [(1, {_WEAVE}), (2, set())])
def test_only_a_restart_of_its_own_router_prolongs_the_excuse(number, expected):
    stops = MissedStops()
    hosts = [make_host(1), make_host(2)]
    kill, reboot = parse_rounds(f"host1! kill-engine\nhost{number}! reboot")
    stops.note_round(kill, [make_host(1, DB), make_host(2)], hosts, now=0)
    stops.note_round(reboot, hosts, hosts, now=100)
    assert stops.list_recent(150) == expected
