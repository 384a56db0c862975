"""Random steps are reproducible from a seed and from text."""

from __future__ import annotations

import pytest

from tests.lab.addresses.random_steps import Chooser, Round, StepSyntaxError, format_rounds, parse_rounds
from tests.unit.lab.sample_hosts import DB, FAR, WEB, make_host, stopped

HOSTS = (make_host(1, DB, stopped(WEB)), make_host(2, FAR))


def rounds_of(seed: int) -> list[Round]:
    chooser = Chooser(seed, disruptions=0.2, stalls=0.3)
    return [chooser.next_round(HOSTS) for _ in range(300)]


def test_a_seed_always_gives_the_same_steps() -> None:
    assert rounds_of(1) == rounds_of(1) != rounds_of(2)


def test_steps_of_a_round_use_different_containers() -> None:
    for steps in rounds_of(3):
        names = [step.container for step in steps if step.container]
        assert len(names) == len(set(names)), steps


def test_stalls_last_two_to_five_seconds_and_never_end_a_partition() -> None:
    is_cut = False
    lengths = []
    for steps in rounds_of(5):
        commands = {step.command for step in steps}
        is_cut = "heal" not in commands and (is_cut or not commands.isdisjoint({"isolate", "separate"}))
        stalls = [step.stall_s or 0 for step in steps if step.is_stall]
        assert not (stalls and (is_cut or "expire-cut" in commands)), steps
        lengths += stalls
    assert 2 <= min(lengths) < max(lengths) <= 5


def test_formatted_steps_can_be_parsed() -> None:
    rounds = [steps for steps in rounds_of(4) if steps]
    assert parse_rounds("# a comment\n\n" + format_rounds(rounds)) == rounds
    with pytest.raises(StepSyntaxError, match="docker ps"):
        parse_rounds("docker ps")


def test_each_disruption_stops_a_part_of_its_host_or_only_cuts_it_off() -> None:
    steps = {step for seed in range(5) for steps in rounds_of(seed) for step in steps if step.is_disruption}
    assert {step.command.split()[0] for step in steps if not step.stops} == {"isolate", "heal", "stall"}
    assert {"prune-reboot", "stop-prune-reboot"} <= {step.command for step in steps}
