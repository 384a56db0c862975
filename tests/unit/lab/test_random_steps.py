"""Random steps of the lab: the same from one seed, the same after being written down, and refusals judged."""

from __future__ import annotations

import pytest

from tests.lab.random_steps import (
    Chooser,
    MalformedStep,
    Round,
    Step,
    format_rounds,
    is_refusal_right,
    parse_rounds,
)
from tests.unit.lab.test_consistency import DB, FAR, WEB, make_host, stopped

HOSTS = (make_host(1, DB, stopped(WEB)), make_host(2, FAR))


def rounds_of(seed: int) -> list[Round]:
    chooser = Chooser(seed, disruptions=0.2)
    return [chooser.next_round(HOSTS) for _ in range(300)]


def test_a_seed_always_gives_the_same_steps() -> None:
    assert rounds_of(1) == rounds_of(1) != rounds_of(2)


def test_steps_of_a_round_are_about_different_containers() -> None:
    for steps in rounds_of(3):
        names = [one.container for one in steps if one.container]
        assert len(names) == len(set(names)), steps


def test_what_was_written_down_can_be_read_again() -> None:
    rounds = [steps for steps in rounds_of(4) if steps]
    assert parse_rounds("# a comment\n\n" + format_rounds(rounds)) == rounds
    with pytest.raises(MalformedStep, match="docker ps"):
        parse_rounds("docker ps")


def test_a_command_may_fail_if_somebody_has_the_address() -> None:
    def is_right(command: str) -> bool:
        return is_refusal_right(Step(2, command), HOSTS, HOSTS)

    assert is_right("docker run --name b2 --net weave --ip 10.32.0.5 busybox")
    assert is_right("docker run --name b2 --net weave --ip 10.32.0.40 busybox")
    assert not is_right("docker run --name b2 --net weave --ip 10.32.0.41 busybox")
    assert not is_right("docker run --name b2 --net weave busybox")
    assert not is_right("docker start a1"), "only the container itself has it"
