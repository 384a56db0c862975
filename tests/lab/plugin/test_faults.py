"""A fault during Docker's calls leaks nothing, and leaves no container stopped or disconnected.

By default only the fault points that change state are tested. WEAVE_LAB_FAULTS=all tests all of them, and
`-s` shows the outcome of each.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Mapping
from typing import Final

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.fault_points import ALL_POINTS, FAULT_FILE, LIMIT_S, kill_at_each, plugin_hooks
from tests.lab.hosts import Lab, LabHost
from tests.lab.leftovers import inject_leaks, leaks, state_of
from tests.lab.operations import address, list_problems, report, start
from tests.lab.stored_config import LOSE_VOLUME

#: The points at which something could leak, or be done twice.
_POINTS: Final = (
    ("NetworkDriver.CreateNetwork", "after"),
    ("IpamDriver.RequestAddress", "after"),
    ("NetworkDriver.CreateEndpoint", "after"),
    ("NetworkDriver.Join", "before"),
    ("NetworkDriver.DeleteEndpoint", "before"),
    ("IpamDriver.ReleaseAddress", "before"),
)


def test_a_plugin_that_dies_within_a_call_leaves_nothing(host: LabHost) -> None:
    host.run(f"{plugin_hooks(reconcile_interval_s=2, has_faults=True)} weave launch", timeout=120)
    one, two = start(host, "one"), start(host, "two")
    baseline = state_of(host)
    outcomes = []
    tests_all = os.environ.get("WEAVE_LAB_FAULTS") == "all"
    for outcome in kill_at_each(host, ALL_POINTS if tests_all else _POINTS):
        sys.stdout.write(f"{outcome}\n")
        outcomes.append(outcome)
    assert all(outcome.seconds < LIMIT_S for outcome in outcomes)
    assert tests_all or all(outcome.was_reached for outcome in outcomes)
    until(lambda: state_of(host) == baseline, 60, f"the state is restored: {baseline}")
    # The registrar compares all names again 10 s after a start, and would remove the planted one uncounted.
    is_quiet_at = time.monotonic() + 13
    wait_for_ping(host, "one", two)

    # Planted leaks are also removed and counted, while running containers keep their resources.
    time.sleep(max(0, is_quiet_at - time.monotonic()))
    planted = inject_leaks(host)
    until(lambda: state_of(host) != baseline, 10, "the leaks exist")
    until(lambda: state_of(host) == baseline, 60, f"the leaks are removed: {baseline}")
    removed = until(lambda: _removed(host, planted), 30, f"the leaks are counted: {planted}")
    assert " removed" in host.run("weave status") and removed
    wait_for_ping(host, "two", one)
    assert report(host)["IPAM"]["ActiveIPs"] == 2


def _removed(host: LabHost, planted: dict[str, int]) -> Mapping[str, int] | None:
    removed = leaks(host)["removed"]
    return removed if all(removed[kind] >= count for kind, count in planted.items()) else None


def test_a_container_restarts_although_the_plugin_dies_during_its_start(host: LabHost) -> None:
    host.run(f"{plugin_hooks(reconcile_interval_s=60, has_faults=True)} weave launch", timeout=120)
    start(host, "web", "--net=weave --restart=always")
    host.run(f"echo NetworkDriver.CreateEndpoint before >{FAULT_FILE}")
    host.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' web)")
    until(lambda: host.sh(f"test -e {FAULT_FILE}").status, 30, "the plugin dies")
    until(lambda: "ethwe" in host.sh("docker exec web ip link").stdout, 60, "the container runs again")


@pytest.mark.parametrize("call", ["NetworkDriver.Leave", "NetworkDriver.CreateEndpoint"])
def test_a_container_is_reconnected_although_the_plugin_dies_meanwhile(host: LabHost, call: str) -> None:
    host.run(f"{plugin_hooks(reconcile_interval_s=2, has_faults=True)} weave launch", timeout=120)
    other = start(host, "other")
    start(host, "web", "--net=weave --network-alias shop")
    host.run(f"echo {call} before >{FAULT_FILE}")
    host.run("nsenter -n -t $(docker inspect -f '{{.State.Pid}}' web) ip link delete ethwe0")
    until(lambda: host.sh(f"test -e {FAULT_FILE}").status, 30, "the plugin dies")
    wait_for_ping(host, "web", other, timeout=60)
    wait_for_ping(host, "other", "shop")
    until(lambda: host.run("weave dns-lookup web") == address(host, "web"), 30, "its name resolves")
    assert list_problems(host, "containers") == []


@pytest.mark.night
@pytest.mark.parametrize("reason", ["allocator status", "the router cancelled"])
def test_a_container_restarts_after_its_address_request_failed(
    lab: Lab, two_hosts: tuple[LabHost, LabHost], reason: str
) -> None:
    """A host that has lost its database cannot allocate until it reaches a peer."""
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    first = start(host1, "first")
    host2.run("weave launch $HOST1", timeout=120)
    start(host2, "web", "--net=weave --restart=always")
    host2.run(f"docker stop -t 0 web && weave stop && {LOSE_VOLUME}", timeout=120)
    lab.cut(host2)
    host2.sh("docker start web", timeout=120)
    host2.run("weave launch $HOST1", timeout=120)
    if reason == "the router cancelled":
        until(lambda: report(host2)["IPAM"]["PendingAllocates"], 30, "the request waits")
        host2.run("docker restart weave")
    until(lambda: reason in host2.run("docker logs weaveplugin 2>&1"), 30, "the start fails")
    lab.heal(host2)
    wait_for_ping(host2, "web", first, timeout=90)
