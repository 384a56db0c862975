"""Only duplicates that no host could have prevented are excused."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.lab.addresses.consistency import Host
from tests.lab.addresses.duplicates import Duplicate, DuplicateJudge
from tests.lab.addresses.random_steps import Step
from tests.placements import Placement
from tests.unit.lab.sample_hosts import make_host, running

SUBNET = "10.48.0.0/28"
ADDRESS = "10.48.0.1"


def make_user(number: int, block: str) -> Host:
    container = running(f"x{number}", ADDRESS)
    container = replace(container, endpoints=(replace(container.endpoints[0], network="blog"),))
    return replace(make_host(number, container), networks={"blog": Placement.parse(SUBNET, block)})


@pytest.mark.parametrize(
    ("has_known", "block", "is_excused"),
    [(False, "10.32.2.0/28", True), (True, "10.32.2.0/28", False), (False, "10.32.1.0/28", False)],
)
def test_a_duplicate_is_excused_only_for_a_block_that_was_chosen_blindly(
    has_known: bool, block: str, is_excused: bool
) -> None:
    judge = DuplicateJudge()
    first = make_user(1, "10.32.1.0/28")
    judge.note_steps([Step(1, f"weave network create --subnet {SUBNET} blog")])
    judge.note_hosts([first, replace(make_host(2), networks=first.networks if has_known else {})])

    hosts = [first, make_user(2, block)]
    judge.note_steps([Step(2, f"weave network create --subnet {SUBNET} blog")])
    judge.note_hosts(hosts)
    assert (
        judge.find_unavoidable(hosts) == [Duplicate(ADDRESS, ("host1", "host2"), ("x1", "x2"))] * is_excused
    )
    third = replace(make_host(3), exposed=frozenset({ADDRESS}))
    assert judge.find_unavoidable([*hosts, third]) == []
