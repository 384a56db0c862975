"""Names, addresses and connections are restored after routers, plugins and hosts restart."""

from __future__ import annotations

import pytest

from tests.lab.checks import ping, until, wait_for_ping
from tests.lab.hosts import Lab, LabHost

TwoHosts = tuple[LabHost, LabHost]


@pytest.fixture
def joined(launched_pair: TwoHosts) -> TwoHosts:
    """Two hosts in one mesh; `foo` (foo.weave.local) on the first, `bar` on the second."""
    host1, host2 = launched_pair
    host1.run(
        "docker run --net=weave -h foo.weave.local $(weave dns-args) -d --init --restart=always"
        " --name foo busybox sleep 1d"
    )
    host2.run("docker run --net=weave $(weave dns-args) -d --init --name bar busybox sleep 1d")
    until(lambda: is_joined(host1) and is_joined(host2), 30, "both hosts use VXLAN")
    wait_for_ping(host2, "bar", "foo")
    return host1, host2


def address(host: LabHost, container: str) -> str:
    form = "{{.NetworkSettings.Networks.weave.IPAddress}}"
    return host.run(f"docker inspect -f '{form}' {container}")


def is_joined(host: LabHost) -> bool:
    return " established vxlan " in host.sh("weave status connections").stdout


def process_of(host: LabHost, container: str) -> str:
    return host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {container}")


@pytest.mark.smoke
@pytest.mark.full
def test_traffic_continues_without_routers_and_a_relaunch_restores_their_state(joined: TwoHosts) -> None:
    host1, host2 = joined
    before = address(host1, "foo")
    host1.run("weave stop-router")
    host2.run("weave stop-router")
    assert ping(host2, "bar", before)
    host1.run("weave launch-router")
    host2.run("weave launch-router $HOST1")
    until(lambda: is_joined(host1) and is_joined(host2), 20, "the hosts are connected again")
    until(lambda: host2.run("weave dns-lookup foo") == before, 20, "the name is known again")
    assert address(host1, "foo") == before
    host1.run("docker run --net=weave -d --init --name new busybox sleep 1d")
    assert address(host1, "new") not in (before, address(host2, "bar"))
    wait_for_ping(host2, "bar", "foo")


def test_router_that_was_killed_comes_back_by_itself(joined: TwoHosts) -> None:
    host1, host2 = joined
    before, process = address(host1, "foo"), process_of(host1, "weave")
    host1.run(f"kill -KILL {process}")
    assert ping(host2, "bar", before)
    until(lambda: process_of(host1, "weave") not in ("0", process), 20, "Docker started the router again")
    until(lambda: is_joined(host1) and is_joined(host2), 30, "the hosts are connected again")
    until(lambda: host2.run("weave dns-lookup foo") == before, 20, "the name is known again")
    host1.run("docker run --net=weave -d --init --name new busybox sleep 1d")
    assert address(host1, "new") not in (before, address(host2, "bar"))


@pytest.mark.smoke
@pytest.mark.full
def test_plugin_that_was_killed_comes_back_by_itself(joined: TwoHosts) -> None:
    host1, host2 = joined
    before, process = address(host1, "foo"), process_of(host1, "weaveplugin")
    host1.run(f"kill -KILL {process}")
    until(
        lambda: process_of(host1, "weaveplugin") not in ("0", process), 20, "Docker started the plugin again"
    )
    assert ping(host2, "bar", before)
    host1.run("docker run --net=weave -d --init --name new busybox sleep 1d")
    assert address(host1, "new") not in (before, address(host2, "bar"))
    wait_for_ping(host1, "new", address(host2, "bar"))


def test_host_that_lost_power_comes_back_with_its_containers(joined: TwoHosts) -> None:
    host1, host2 = joined
    host1.run("docker run --net=weave -d --init --restart=always --name second busybox sleep 1d")
    host1.run("docker run --net=container:foo -d --init --restart=always --name sidecar busybox sleep 1d")
    before = {container: address(host1, container) for container in ("foo", "second")}
    name = host1.run("weave report -f '{{.Router.Name}}'")
    host1.power_off()
    host1.boot()
    until(lambda: host1.sh("weave status").status == 0, 60, "the router answers after the boot")
    assert host1.run("weave report -f '{{.Router.Name}}'") == name
    until(lambda: is_joined(host1) and is_joined(host2), 60, "the hosts are connected again")
    shared = "test -f /run/xtables.lock -a /run/xtables.lock -ef /run/weave/router/xtables.lock"
    until(lambda: host1.sh(shared).status == 0, 20, "host and router share the lock of iptables-legacy")
    until(lambda: all(address(host1, each) for each in before), 60, "the containers are on the network again")
    assert {container: address(host1, container) for container in before} == before
    until(
        lambda: host2.run("weave dns-lookup foo") == before["foo"], 30, "the name has the container's address"
    )
    wait_for_ping(host2, "bar", "foo")
    until(
        lambda: host1.sh("docker exec sidecar true").status == 0,
        30,
        "the sidecar runs in foo's network again",
    )


def test_launched_peers_are_dialled_again_after_a_restart(lab: Lab) -> None:
    host1, host2, host3 = lab.hosts(3)
    host1.run("weave launch-router")
    host2.run("weave launch-router")
    host3.run("weave launch-router $HOST1")
    host3.run("weave connect $HOST2")
    host3.run("weave forget $HOST1")
    host3.run(f"kill -KILL {process_of(host3, 'weave')}")
    until(
        lambda: host3.sh("weave status targets").stdout == f"{host2.ip}\n",
        20,
        "only the second host is a target",
    )
