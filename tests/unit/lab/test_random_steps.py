"""Random steps are reproducible from a seed and from text, and expected failures are recognized."""

from __future__ import annotations

import pytest

from tests.lab.addresses.random_steps import (
    Chooser,
    Round,
    Step,
    StepSyntaxError,
    format_rounds,
    is_failure_expected,
    parse_rounds,
)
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


def test_command_may_fail_if_the_address_is_in_use() -> None:
    def is_right(command: str) -> bool:
        return is_failure_expected(Step(2, command), HOSTS, HOSTS)

    assert is_right("docker run --name b2 --net weave --ip 10.32.0.5 busybox")
    assert is_right("docker run --name b2 --net weave --ip 10.32.0.40 busybox")
    assert not is_right("docker run --name b2 --net weave --ip 10.32.0.41 busybox")
    assert not is_right("docker run --name b2 --net weave busybox")
    assert not is_right("docker start a1"), "only the container itself has it"
