"""A swarm with the managed plugin: networks of all its hosts, through the life of plugin and manager."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import ping, resolves, until, wait_for_ping
from tests.lab.helpers.operations import address, at_once, launch_joined, wait_for_connections

SERVICE = (
    "docker service create --quiet --detach --name web --network shop --replicas 2 --replicas-max-per-node 1"
    " --endpoint-mode dnsrr --init --stop-grace-period 1s --no-resolve-image busybox sleep 1d"
)


@pytest.mark.night
def test_networks_of_a_swarm(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    host1.run("docker swarm init --advertise-addr $HOST1")
    token = host1.run("docker swarm join-token -q worker")
    host2.run(f"docker swarm join --token {token} --advertise-addr $HOST2 $HOST1:2377")
    at_once(*(lambda host=host: host.run("weave launch-plugin --managed", timeout=180) for host in two_hosts))
    assert "DriverName: weave:swarm" in host2.run("weave status")
    assert "swarmPlugin" in host2.run("weave -o json version")

    host1.run("docker network create -d weave:swarm --attachable -o works.weave.multicast=true shop")
    host1.run("docker network create -d weave:swarm --attachable apart")
    host1.run(SERVICE)
    start(host1, "c1", "--net=shop --restart=always -h c1.weave.local $(weave dns-args)")
    start(host2, "c2", "--net=shop $(weave dns-args)")
    start(host2, "stranger", "--net=apart")
    task_ips = until(lambda: tasks(two_hosts), 60, "a task of the service on each host")
    wait_for_ping(host2, "c2", address(host1, "c1"))
    wait_for_ping(host2, "c2", "c1")
    for task_ip in task_ips:
        wait_for_ping(host2, "c2", task_ip)
        assert not ping(host2, "stranger", task_ip, timeout=1)
    assert "224.0.0.0/4 dev ethwe0" in host2.run("docker exec c2 ip route")
    until(lambda: resolves(host2, "c2", "web") in task_ips, 30, "Docker knows the service")
    until(lambda: host2.run("weave dns-lookup c1"), 30, "weaveDNS knows c1")
    until(lambda: host1.run("weave dns-lookup c2"), 30, "weaveDNS knows c2")
    until(lambda: set(host2.run("weave dns-lookup web").split()) == task_ips, 30, "weaveDNS knows both tasks")
    start(host1, "local", "--net=weave")  # the container plugin keeps working alongside
    check_plugin_stays_enabled(host2)

    # Upgrade the plugin in place: a container keeps its interface, whose link never goes down.
    read_link = "docker exec c2 cat /sys/class/net/ethwe0/ifindex /sys/class/net/ethwe0/carrier_changes"
    link = host2.run(read_link)
    before = host2.run("docker plugin inspect -f '{{.Id}}' weave:swarm")
    assert host2.run("weave launch-plugin --managed") == before
    renewed = host2.run("weave launch-plugin --managed --log-level=debug", timeout=180)
    assert renewed != before
    assert host2.run(read_link) == link
    wait_for_ping(host2, "c2", "c1")
    start(host2, "late", "--net=shop")
    wait_for_ping(host2, "late", "c1")

    lose_manager(two_hosts)

    result = host2.sh("weave reset --force", timeout=120)
    assert result.status == 0 and "Disconnected from network shop: " in result.stderr
    assert "weave:swarm" not in host2.run("docker plugin ls")
    assert "weavebr-" not in host2.run("ip -br link")
    host2.run("docker swarm leave --force")
    host1.run("docker service rm web; docker rm -f c1 local; weave stop-plugin --dry-run")
    host1.run("docker swarm leave --force")


def start(host: LabHost, name: str, options: str) -> None:
    """Start a container. A worker learns a network on first use, so this may wait."""
    host.run(f"docker run -d --init --name {name} {options} busybox sleep 1d")


def tasks(hosts: tuple[LabHost, LabHost]) -> set[str]:
    """The addresses of the service's tasks, once each host has one that runs."""
    task_ids = [
        host.run("docker ps -q -f label=com.docker.swarm.service.name=web -f status=running").split()
        for host in hosts
    ]
    if any(len(ids) != 1 for ids in task_ids):
        return set()
    return {address(host, ids[0]) for host, ids in zip(hosts, task_ids, strict=True)} - {""}


def check_plugin_stays_enabled(host: LabHost) -> None:
    """The plugin stays enabled while in use, since Docker would otherwise wait for it."""
    result = host.sh("weave stop-plugin --dry-run")
    assert result.status == 0 and "weave:swarm stays enabled" in result.stderr
    assert "disable" not in result.stdout


def lose_manager(hosts: tuple[LabHost, LabHost]) -> None:
    """The only manager loses power and comes back, without affecting the other host's containers."""
    host1, host2 = hosts
    host1.power_off()
    wait_for_ping(host2, "late", address(host2, "c2"))
    host1.boot()
    wait_for_connections(host2, 1, timeout=60)
    until(lambda: host1.sh("docker exec c1 true").status == 0, 60, "c1 is back")
    wait_for_ping(host2, "c2", address(host1, "c1"), timeout=60)
    until(lambda: tasks(hosts), 60, "the service has recovered")
    until(
        lambda: host2.sh("docker run --rm --net=shop busybox true").status == 0,
        60,
        "the manager accepts requests",
    )
