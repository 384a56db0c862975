"""Random steps on three hosts: Docker, kernel and router agree after each round, and nothing leaks.

The steps come from `--seed`. With `--minutes`, they include kills, reboots, partitions and stalls, and go on
until the time is up. A failure saves them as lines that can be shortened and replayed with `--steps-file`.
"""

import sys
import time
from collections import Counter

import pytest

from tests.lab.addresses.consistency import find_faults
from tests.lab.addresses.random_steps import REPLACEMENT, Chooser, format_rounds, parse_rounds
from tests.lab.addresses.step_runner import Runner
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address, names
from tests.lab.networks.shared import run_on

#: The number of steps without `--minutes`.
_SHORT_RUN = 40
#: The fraction of rounds with a disruption. The short run has no time for those.
_DISRUPTIONS = 0.15
_STALLS = 0.4
_LOCKS = 0.25
#: The kinds of step in the summary, each with a text from its command.
_COUNTED = {
    "recreated": "$RECREATE",
    "replaced": REPLACEMENT,
    "edited": "-old && docker run",
    "rolled back after a failure": "--user missing",
    "rolled back by name": "-bad",
    "rolled back by a start": "-old && docker rm",
    "proxied": "weave.sock",
    "locked": "docker cp",
    "detached with a wrong prefix": "weave detach 10.",
    "hidden with a wrong prefix": "weave hide $",
}
#: Both replacements get the old address with a new MAC address, and their first announcements are lost.
_REPLACED_DURING_A_STALL = """
host1$ docker run -d --init --name a1 --net shop busybox sleep 1d
& host1$ docker run -d --init --name b1 --net weave --ip 10.32.0.17 busybox sleep 1d
& host2$ docker run -d --init --name a2 --net shop busybox sleep 1d && docker network connect weave a2
host1! stall
& host1$ docker rm -f a1 && docker run -d --init --name a1 --net shop busybox sleep 1d
& host1$ docker rm -f b1 && docker run -d --init --name b1 --net weave --ip 10.32.0.17 busybox sleep 1d
"""
#: Steps that a short run would rarely choose.
_WRONG_PREFIXES_DURING_A_LOCK = """
host1$ sleep 3 | docker cp - b1:/tmp
& host1$ docker run -d --init --name c1 busybox sleep 1d && ip=$(weave attach c1) && weave detach $ip/24 c1
& host2$ exposed=$(weave expose) && weave hide $exposed/24
"""


def pytest_generate_tests(metafunc):
    """Extend the time limit of a test by the duration of its steps."""
    if "minutes" in metafunc.fixturenames:
        minutes = metafunc.config.getoption("--minutes") or 0
        # A file can hold the steps of a whole long run.
        limit_s = 0 if metafunc.config.getoption("--steps-file") else 900 + 60 * minutes
        case = pytest.param(minutes, marks=pytest.mark.timeout(limit_s), id="long" if minutes else "short")
        metafunc.parametrize("minutes", [case])


@pytest.fixture
def runner(lab, three_hosts):
    runner = Runner(lab, three_hosts)
    runner.launch()
    return runner


def choose_rounds(runner, seed, minutes):
    yield from parse_rounds(_REPLACED_DURING_A_STALL + _WRONG_PREFIXES_DURING_A_LOCK)
    chooser = Chooser(
        seed, disruptions=_DISRUPTIONS if minutes else 0, stalls=_STALLS if minutes else 0, locks=_LOCKS
    )
    end = time.monotonic() + 60 * minutes
    while time.monotonic() < end if minutes else sum(map(len, runner.rounds)) < _SHORT_RUN:
        yield chooser.next_round(runner.seen)


def test_docker_kernel_and_router_agree_after_random_steps(runner, minutes, pytestconfig, tmp_path):
    seed, file = pytestconfig.getoption("--seed"), pytestconfig.getoption("--steps-file")
    try:
        for steps in parse_rounds(file.read_text()) if file else choose_rounds(runner, seed, minutes):
            runner.run(steps)
        runner.finish()
    except AssertionError as error:
        saved = tmp_path / "steps"
        saved.write_text(format_rounds(runner.rounds) + "\n")
        error.add_note(f"seed {seed}; to replay these steps, add --steps-file={saved}")
        raise
    actions = Counter(step.command.split()[0] for steps in runner.rounds for step in steps if step.is_action)
    for kind, text in _COUNTED.items():
        actions[kind] = format_rounds(runner.rounds).count(text)
    sys.stdout.write(
        f"{sum(map(len, runner.rounds))} steps in {len(runner.rounds)} rounds; {dict(actions)}\n"
    )


#: Host 2 reserves the address for a container that never runs. After a relaunch, the address is free
#: there, but as a former fixed one it goes only to a container that asks for it.
_RESERVED_ELSEWHERE = """
host1$ docker run -d --init --name a1 --net weave --ip 10.32.0.1 busybox sleep 1d
host1$ docker stop -t 1 a1
host2$ docker create --name a2 --net weave --ip 10.32.0.1 busybox
host2$ until curl -s localhost:6784/ip | grep -q 10.32.0.1/; do sleep 0.1; done
host2$ docker rm a2
host2$ while curl -s localhost:6784/ip | grep -q 10.32.0.1/; do sleep 0.1; done
host2! relaunch
host2$ docker run -d --init --name b2 --net weave --ip 10.32.0.1 busybox sleep 1d
"""
#: Neither host knows the other's block for the subnet, so both can use the same address.
#: Host 1 first fetches the whole of the last free block, because host 2 has taken over all that it had.
_DEFINED_APART = """
host1$ curl -fs --unix-socket /run/weave/router.sock -X PUT 'localhost/ip/space/10.32.2.[224-255]/22' && \
curl -fs --unix-socket /run/weave/router.sock -X DELETE localhost/ip/space
host2! separate
host1$ weave network create --subnet 10.48.1.0/27 wiki
host2$ weave network create --subnet 10.48.1.0/28 wiki
host2$ docker run -d --init --rm --name x2 --net wiki busybox sleep 1d
"""
#: An edit that fails halfway leaves its backup behind.
_REPLACEMENT_REMOVED = """
host3$ docker stop b3 && docker rename b3 b3-old && \
docker run -d --init --name b3 --net weave busybox sleep 1d
host3$ docker rm -f b3
"""
#: The plugin misses the container's end, so the removal may be refused at first.
_STOP_MISSED = """
host3$ docker run -d --init --rm --name x3 --net blog busybox sleep 1d
host3! kill-engine
host3$ weave network rm blog
"""
#: Host 3 has addresses of the network, but no container on it. TCP announces its return long after the stall.
_JOINED_DURING_A_STALL = """
host2$ docker run -d --init --name c2 --net shop busybox sleep 1d
host3$ docker run --rm --net shop busybox && while ip -o link | grep -q weavebr-; do sleep 0.2; done
host3! stall 8.0
& host3$ docker run -d --init --name c3 --net shop busybox sleep 1d
"""


@pytest.mark.night
def test_rare_sequences_that_random_steps_have_found(runner, three_hosts):
    for steps in parse_rounds(_RESERVED_ELSEWHERE):
        runner.run(steps)
    assert address(three_hosts[1], "b2") == "10.32.0.1"
    check_unobserved_container(runner, three_hosts[0])
    check_unavoidable_duplicate(runner, three_hosts[1])
    check_backup_of_removed_container(runner, three_hosts[2])
    for steps in parse_rounds(_JOINED_DURING_A_STALL + _STOP_MISSED):
        runner.run(steps)
    runner.finish()


def list_broken_rules(runner):
    return {fault.rule for fault in find_faults(runner.seen)}


def check_unobserved_container(runner, host1):
    """A container that ran only between two observations keeps its address."""
    runner.run(*parse_rounds("host1$ docker rm a1\n& host2$ docker rm -f b2"))
    kept = run_on(host1, "a1", "weave")
    # The plugin learns from Docker's events whose address it is, just after the start.
    until(lambda: kept in {entry["Address"] for entry in names(host1)}, 30, "the plugin knows the container")
    reboot, start, stop = parse_rounds("host1! reboot\nhost1$ docker start a1\nhost1$ docker stop a1")
    runner.run(reboot)
    assert runner.seen[0].unexplained == {kept}
    assert "leftover address" not in list_broken_rules(runner)
    runner.run(start)
    assert address(host1, "a1") == kept
    runner.run(stop)
    assert not runner.seen[0].containers[0].ran_unobserved


def check_unavoidable_duplicate(runner, host2):
    """A duplicate that no host could prevent is shown and fixed when the hosts meet."""
    for steps in parse_rounds(_DEFINED_APART):
        runner.run(steps)
    # Which address host2 owns depends on how the hosts divided the range.
    options = f"--rm --name x1 --net wiki --ip {address(host2, 'x2')}"
    runner.run(*parse_rounds(f"host1$ docker run -d --init {options} busybox sleep 1d"))
    assert "shared IP address" in list_broken_rules(runner)
    runner.run(*parse_rounds("host2! heal"))
    assert "shared IP address" not in list_broken_rules(runner)


def check_backup_of_removed_container(runner, host3):
    """The address of a removed replacement is kept for its backup, and so is no leftover."""
    runner.run(*parse_rounds("host3$ docker run -d --init --name b3 --net weave busybox sleep 1d"))
    shared = address(host3, "b3")
    for steps in parse_rounds(_REPLACEMENT_REMOVED):
        runner.run(steps)
    assert shared in runner.seen[2].owned
    assert shared not in runner.seen[2].unexplained
    runner.run(*parse_rounds("host3$ docker rename b3-old b3 && docker start b3"))
    assert address(host3, "b3") == shared
