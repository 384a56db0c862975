"""The proxy waits for a late router or peer, and its containers keep their addresses meanwhile."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address, at_once, list_problems
from tests.lab.helpers.queries import find_pid

_DOCKER = "docker -H unix:///run/weave/weave.sock"
_RUN = f"{_DOCKER} run -d --init"


def count_delays(host: LabHost) -> int:
    return host.run("docker logs weaveproxy 2>&1").count("cannot attach")


def wait_for_delay(host: LabHost, count: int) -> None:
    until(lambda: count_delays(host) >= count, 60, "the proxy has noticed the delay")


def test_addresses_survive_a_router_that_does_not_respond(launched_host: LabHost) -> None:
    host = launched_host
    names = ("web", "db")
    for name in ("gap", *names):
        host.run(f"{_RUN} --restart always --name {name} busybox sleep 1d")
    host.run("docker rm -f gap")  # a lower address is free, so a new allocation would show
    before = [address(host, name) for name in names]
    earlier, pid = count_delays(host), find_pid(host, "weave")
    host.run(f"kill -STOP {pid}")
    try:
        host.run("docker restart -t 0 web db")
        wait_for_delay(host, earlier + len(names))
    finally:
        host.run(f"kill -CONT {pid}")
    until(lambda: all(address(host, name) for name in names), 60, "the containers are attached")
    assert [address(host, name) for name in names] == before

    # A failed `weave attach` keeps the address of the earlier run, and gives back only the new one.
    host.run("docker run -d --init --name plain busybox sleep 1d")
    kept = host.run("weave attach plain").strip()
    host.run("docker restart -t 0 plain")
    assert host.sh(f"weave attach net:default 10.2.1.0/24 {before[0]}/12 plain").status == 1
    assert f"{kept}/12" in host.run("curl -s localhost:6784/ip")
    assert host.run("weave attach 10.2.1.0/24 web").strip() == "10.2.1.0"
    host.run("weave attach 10.2.1.1/24 db && docker exec db ping -c1 -W5 10.2.1.0")
    assert list_problems(host) == []


@pytest.mark.night
def test_start_waits_for_a_late_peer_while_the_client_does(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --ipalloc-init consensus=2 $HOST2", timeout=120)
    assert host1.sh(f"timeout -s KILL 5 {_RUN} --name left busybox sleep 1d").status != 0
    until(lambda: host1.run("docker ps -q -f name=left -f status=exited"), 30, "it is killed")

    def launch_late() -> None:
        wait_for_delay(host1, 2)
        host2.run("weave launch-router --ipalloc-init consensus=2 $HOST1", timeout=120)

    at_once(lambda: host1.run(f"{_RUN} --name web busybox sleep 1d", timeout=180), launch_late)
    assert address(host1, "web")
