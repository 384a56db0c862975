"""Random steps on three hosts: Docker, kernel and router agree after each round, and nothing leaks.

The steps come from a seed. A failure prints them as lines that can be shortened and run again; see README.md.
"""

from __future__ import annotations

import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.lab.addresses.consistency import find_faults
from tests.lab.addresses.random_steps import REPLACEMENT, Chooser, Round, format_rounds, parse_rounds
from tests.lab.addresses.step_runner import Runner
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import address

_STEPS: Final = int(os.environ.get("WEAVE_LAB_STEPS", "40"))
#: No step is started after this time.
_LIMIT_S: Final = 60 * float(os.environ.get("WEAVE_LAB_MINUTES", "inf"))
_SEED: Final = int(os.environ.get("WEAVE_LAB_SEED", "1"))
#: Steps from a file, instead of random ones.
_FILE: Final = os.environ.get("WEAVE_LAB_STEPS_FILE")
#: Fraction of rounds with a kill or partition. The short run has no time for those.
_DISRUPTIONS: Final = 0.15 if _STEPS >= 100 else 0.0


def rounds_for(runner: Runner) -> Iterator[Round]:
    """From the file, or chosen for the hosts as they are."""
    if _FILE:
        yield from parse_rounds(Path(_FILE).read_text())
        return
    chooser = Chooser(_SEED, disruptions=_DISRUPTIONS)
    end = time.monotonic() + _LIMIT_S
    while sum(map(len, runner.rounds)) < _STEPS and time.monotonic() < end:
        yield chooser.next_round(runner.seen)


@pytest.mark.timeout(900 + 10 * _STEPS)
def test_docker_kernel_and_router_agree_after_random_steps(
    lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost], tmp_path: Path
) -> None:
    runner = Runner(lab, three_hosts)
    runner.launch()
    try:
        for steps in rounds_for(runner):
            runner.run(steps)
        runner.finish()
    except AssertionError as error:
        saved = tmp_path / "steps"
        saved.write_text(format_rounds(runner.rounds) + "\n")
        error.add_note(f"seed {_SEED}; the same steps again: WEAVE_LAB_STEPS_FILE={saved}")
        raise
    actions = Counter(step.command for steps in runner.rounds for step in steps if step.is_action)
    for kind, text in (("recreated", "$RECREATE"), ("replaced", REPLACEMENT), ("proxied", "weave.sock")):
        actions[kind] = format_rounds(runner.rounds).count(text)
    sys.stdout.write(
        f"{sum(map(len, runner.rounds))} steps in {len(runner.rounds)} rounds; {dict(actions)}\n"
    )


#: Host 2 reserves the address for a container that never runs. After a relaunch, the address is free
#: there, but as a former fixed one it goes only to a container that asks for it.
_RESERVED_ELSEWHERE: Final = """
host1$ docker run -d --init --name a1 --net weave --ip 10.32.0.1 busybox sleep 1d
host1$ docker stop -t 1 a1
host2$ docker create --name a2 --net weave --ip 10.32.0.1 busybox
host2$ until curl -s localhost:6784/ip | grep -q 10.32.0.1/; do sleep 0.1; done
host2$ docker rm a2
host2$ while curl -s localhost:6784/ip | grep -q 10.32.0.1/; do sleep 0.1; done
host2! relaunch
host2$ docker run -d --init --name b2 --net weave --ip 10.32.0.1 busybox sleep 1d
"""


@pytest.mark.night
def test_an_address_that_another_host_reserved_and_released_is_free(
    lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost]
) -> None:
    runner = Runner(lab, three_hosts)
    runner.launch()
    for steps in parse_rounds(_RESERVED_ELSEWHERE):
        runner.run(steps)
    assert [container.addresses for container in runner.seen[1].containers] == [{"10.32.0.1"}]


#: Neither host knows the other's block for the subnet, so both can use the same address.
_DEFINED_APART: Final = """
host2! separate
host1$ weave network create --subnet 10.48.1.0/27 wiki
host2$ weave network create --subnet 10.48.1.0/28 wiki
host2$ docker run -d --init --rm --name x2 --net wiki busybox sleep 1d
"""


@pytest.mark.night
def test_a_duplicate_that_no_host_could_prevent_is_shown_and_fixed(
    lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost]
) -> None:
    runner = Runner(lab, three_hosts)
    runner.launch()
    for steps in parse_rounds(_DEFINED_APART):
        runner.run(steps)
    # Which address host2 owns depends on how the hosts divided the range.
    taken = address(three_hosts[1], "x2")
    start = f"host1$ docker run -d --init --rm --name x1 --net wiki --ip {taken} busybox sleep 1d"
    runner.run(*parse_rounds(start))
    assert "shared IP address" in {fault.rule for fault in find_faults(runner.seen)}
    runner.run(*parse_rounds("host2! heal"))
    assert "shared IP address" not in {fault.rule for fault in find_faults(runner.seen)}
    runner.finish()


@pytest.mark.night
def test_a_container_that_ran_between_two_observations_keeps_its_address(
    lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost]
) -> None:
    host = three_hosts[0]
    runner = Runner(lab, three_hosts)
    runner.launch()
    host.run("docker run -d --init --name a1 --net weave busybox sleep 1d")
    kept = address(host, "a1")
    expire, start, stop = parse_rounds("host1! expire-off\nhost1$ docker start a1\nhost1$ docker stop a1")

    runner.run(expire)
    assert runner.seen[0].unexplained == {kept}
    assert "leftover address" not in {fault.rule for fault in find_faults(runner.seen)}

    runner.run(start)
    assert address(host, "a1") == kept
    runner.run(stop)
    assert not runner.seen[0].containers[0].ran_unobserved
    runner.finish()
