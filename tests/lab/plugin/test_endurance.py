"""Containers start and stop on two hosts while plugin, router and engine are killed. Nothing may leak.

WEAVE_LAB_ENDURANCE sets the number of containers, with one kill per 20. WEAVE_LAB_SEED sets the seed.
"""

from __future__ import annotations

import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import pytest

from tests.lab.checks import until
from tests.lab.fault_points import plugin_hooks
from tests.lab.hosts import LabHost
from tests.lab.leftovers import leaks, owned, state_of
from tests.lab.operations import address, at_once, launch_joined
from tests.lab.shell import CommandError

_CONTAINERS: Final = int(os.environ.get("WEAVE_LAB_ENDURANCE", "12"))
_KILLS: Final = max(3, _CONTAINERS // 20)
_SEED: Final = int(os.environ.get("WEAVE_LAB_SEED", "1"))
#: Containers at a time on a host.
_AT_A_TIME: Final = 3
#: Seconds between the plugin's reconciliation passes.
_RECONCILE_INTERVAL_S: Final = 3
_VICTIMS: Final = ("weaveplugin", "weave", "engine")


def run_and_remove(host: LabHost, name: str) -> bool:
    """Run and remove a container. Returns False if it did not start, which is expected during a crash."""
    try:
        ran = host.sh(f"docker run -d --init --name {name} --net weave busybox sleep 1d", timeout=90)
    except CommandError:
        return False
    finally:
        until(lambda: _is_removed(host, name), 180, f"{name} can be removed from {host.name}", every=0.5)
    return ran.status == 0


def _is_removed(host: LabHost, name: str) -> bool:
    try:
        host.sh(f"docker rm -f {name}", timeout=60)
        return host.run("docker ps -aq --filter name=^" + name + "$", timeout=30) == ""
    except CommandError:
        return False


def kill(host: LabHost, victim: str) -> None:
    """Kill the process with SIGKILL and wait for recovery."""
    if victim == "engine":
        host.kill_engine()
        host.start_engine()
    else:
        host.sh(f"kill -KILL $(docker inspect -f '{{{{.State.Pid}}}}' {victim})")
    _wait_until_healthy(host, f"{victim} was killed")


def _wait_until_healthy(host: LabHost, after: str) -> None:
    until(lambda: _is_healthy(host), 120, f"{host.name} is healthy after {after}", every=0.5)


def _is_healthy(host: LabHost) -> bool:
    result = host.sh("timeout 20 weave status", timeout=30)
    return result.status == 0 and "Service: plugin" in result.stdout


def _wait_for_baseline(host: LabHost, baseline: dict[str, Any]) -> None:
    until(lambda: state_of(host) == baseline, 120, f"{host.name} is as before: {baseline}", every=1)


@pytest.mark.night
@pytest.mark.timeout(3600)
def test_nothing_leaks_when_daemons_are_killed_during_container_churn(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    rng = random.Random(_SEED)
    for host in two_hosts:
        host.run("weave setup", timeout=120)
    launch_joined(two_hosts)
    for host in two_hosts:
        host.run("weave stop-plugin", timeout=60)
        host.run(
            f"{plugin_hooks(reconcile_interval_s=_RECONCILE_INTERVAL_S)} weave launch-plugin", timeout=120
        )
        _wait_until_healthy(host, "launched")
        assert run_and_remove(host, "first")  # Docker creates docker_gwbridge for the first container
    baselines = [state_of(host) for host in two_hosts]
    victims = [(host, victim) for host in two_hosts for victim in _VICTIMS]
    kills = [rng.choice(victims) for _ in range(_KILLS - len(_VICTIMS))]
    kills += [(rng.choice(two_hosts), victim) for victim in _VICTIMS]
    rng.shuffle(kills)
    is_over = threading.Event()

    def fire() -> int:
        for host, victim in kills:
            is_over.wait(rng.uniform(1, 4))
            kill(host, victim)
        return len(kills)

    with ThreadPoolExecutor(2 * _AT_A_TIME + 1) as workers:
        fired = workers.submit(fire)
        ran = [
            workers.submit(run_and_remove, two_hosts[number % 2], f"c{number}")
            for number in range(_CONTAINERS)
        ]
        succeeded = sum(future.result() for future in ran)
        is_over.set()
        assert fired.result() == _KILLS
    assert succeeded, "some containers ran despite the kills"
    for host, baseline in zip(two_hosts, baselines, strict=True):
        _wait_for_baseline(host, baseline)

    # New containers get unique addresses.
    names = [f"n{number}" for number in range(4)]
    at_once(
        *(
            lambda host=host, name=name: host.run(
                f"docker run -d --init --name {name} --net weave busybox sleep 1d"
            )
            for host in two_hosts
            for name in names
        )
    )
    addresses = [address(host, name) for host in two_hosts for name in names]
    assert len(set(addresses)) == len(addresses) and all(addresses)
    until(lambda: [len(owned(host)) for host in two_hosts] == [4, 4], 30, "only the containers own addresses")
    assert all(sum(leaks(host)["suspected"].values()) == 0 for host in two_hosts)
