"""A fault during Docker's calls leaks nothing, and leaves no container stopped or disconnected."""

from __future__ import annotations

import time
from typing import Final

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.fault_points import ALL_POINTS, FAULT_FILE, kill_at, plugin_hooks
from tests.lab.helpers.leftovers import inject_leaks, leaks, state_of
from tests.lab.helpers.operations import address, list_problems, names, report, start
from tests.lab.helpers.queries import find_pid
from tests.lab.helpers.stored_config import LOSE_VOLUME

#: The points at which something could leak, or be done twice.
_POINTS: Final = [
    ("NetworkDriver.CreateNetwork", "after"),
    ("IpamDriver.RequestAddress", "after"),
    ("NetworkDriver.CreateEndpoint", "after"),
    ("NetworkDriver.Join", "before"),
    ("NetworkDriver.DeleteEndpoint", "before"),
    ("IpamDriver.ReleaseAddress", "before"),
]


def launch(host: LabHost, *, reconcile_interval_s: int) -> None:
    hooks = plugin_hooks(reconcile_interval_s=reconcile_interval_s, has_faults=True)
    host.run(f"{hooks} weave launch", timeout=120)


def kill_at_each(host: LabHost, points: list[tuple[str, str]]) -> None:
    baseline = state_of(host)
    for call, moment in points:
        kill_at(host, call, moment)
    until(lambda: state_of(host) == baseline, 60, f"the state is restored: {baseline}")


@pytest.mark.acts("remove leftovers", "reconnect a running container")
@pytest.mark.refrains("remove leftovers")
@pytest.mark.breaks_join
def test_a_plugin_that_dies_within_a_call_leaves_nothing(host: LabHost) -> None:
    launch(host, reconcile_interval_s=2)
    other = start(host, "other")
    start(host, "web", "--net=weave --network-alias shop")
    until(lambda: len(names(host)) == 2, 30, "both names are registered")
    kill_at_each(host, _POINTS)
    check_planted_leaks_are_removed(host)
    wait_for_ping(host, "web", other)
    for call in ("NetworkDriver.Leave", "NetworkDriver.CreateEndpoint"):
        check_reconnection(host, call, other)
    assert list_problems(host, "containers") == []


@pytest.mark.night
@pytest.mark.breaks_join
def test_a_plugin_that_dies_at_the_other_points_leaves_nothing(host: LabHost) -> None:
    launch(host, reconcile_interval_s=2)
    start(host, "web")
    until(lambda: names(host), 30, "its name is registered")
    kill_at_each(host, [point for point in ALL_POINTS if point not in _POINTS])


def check_planted_leaks_are_removed(host: LabHost) -> None:
    """They are also counted, and running containers keep their resources."""
    # The plugin compares all names again 10 s after its start, and would remove the planted one uncounted.
    time.sleep(13)
    baseline = state_of(host)
    planted = inject_leaks(host)
    until(lambda: state_of(host) == baseline, 60, f"the leaks are removed: {baseline}")

    def are_counted() -> bool:
        removed = leaks(host)["removed"]
        return all(removed[kind] >= count for kind, count in planted.items())

    until(are_counted, 30, f"the leaks are counted: {planted}")
    assert " removed" in host.run("weave status")
    assert report(host)["IPAM"]["ActiveIPs"] == 2


def check_reconnection(host: LabHost, call: str, other: str) -> None:
    """A container loses its interface, and the plugin dies while it connects the container again."""
    host.run(f"echo {call} before >{FAULT_FILE}")
    ip = f"nsenter -n -t {find_pid(host, 'web')} ip"
    host.run(f"{ip} link delete $({ip} link | grep -o 'ethwe[0-9]*')")
    until(lambda: host.sh(f"test -e {FAULT_FILE}").status, 60, "the plugin dies")
    wait_for_ping(host, "web", other, timeout=60)
    wait_for_ping(host, "other", "shop")
    until(lambda: host.run("weave dns-lookup web") == address(host, "web"), 30, "its name resolves")


def test_a_container_restarts_although_the_plugin_dies_during_its_start(host: LabHost) -> None:
    launch(host, reconcile_interval_s=60)
    start(host, "web", "--net=weave --restart=always")
    host.run(f"echo NetworkDriver.CreateEndpoint before >{FAULT_FILE}")
    host.run(f"kill -KILL {find_pid(host, 'web')}")
    until(lambda: host.sh(f"test -e {FAULT_FILE}").status, 30, "the plugin dies")
    until(lambda: address(host, "web"), 60, "the container runs again")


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
