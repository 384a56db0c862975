"""What a new launch keeps from the previous one: peers, name, range, addresses and restart policy."""

from __future__ import annotations

import re

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import address, at_once, launch_joined, wait_for_connections
from tests.lab.helpers.stored_config import LOSE_VOLUME

pytestmark = pytest.mark.night

TwoHosts = tuple[LabHost, LabHost]


def targets(host: LabHost) -> list[str]:
    output = host.run("weave report -f '{{range .Router.Targets}}{{.}} {{end}}'")
    return sorted(output.split())


def name(host: LabHost) -> str:
    return host.run("weave report -f '{{.Router.Name}}'")


def restart_router(host: LabHost) -> None:
    """Restart the router through Docker, without a weave command, as after a crash or an engine update."""
    host.run("docker restart -t 5 weave && weave status")


@pytest.mark.plain_hosts
def test_relaunch_keeps_peers_and_name_as_requested(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --init-peer-count=1 --ipalloc-range=10.2.0.0/16 $HOST1 $HOST2", timeout=120)
    peer_name = name(host1)
    host1.run("weave prime && weave forget $HOST1 && weave connect 10.2.2.2")
    changed = sorted([host2.ip, "10.2.2.2"])
    restart_router(host1)
    assert targets(host1) == changed

    # As scripts for Weave Net resume; after a reboot, nothing starts by itself.
    host1.run("weave stop", timeout=120)
    host1.power_off()
    host1.boot()
    assert host1.run("docker ps -q") == "" and "is not present" in host1.sh("weave status").stderr
    host1.run("docker start weave && weave status", timeout=120)
    daemons = ["weaveplugin", "weaveproxy", "weave"]
    until(lambda: host1.run("docker ps -a --format '{{.Names}}'").split() == daemons, 20, "all are back")
    assert (targets(host1), name(host1)) == (changed, peer_name)

    # With another range, the old allocations are dropped and addresses are available immediately.
    host1.run("weave stop && ip link del weave", timeout=120)
    host1.run("weave launch --resume --init-peer-count=1 --ipalloc-range=10.3.0.0/16", timeout=120)
    assert (targets(host1), name(host1)) == (changed, peer_name)
    assert host1.run("weave run --init --name=c1 -ti busybox") and address(host1, "c1") == "10.3.0.1"

    host1.run("weave stop && weave launch --no-restart --ipalloc-range=10.3.0.0/16 $HOST2", timeout=180)
    assert targets(host1) == [host2.ip]
    restart_router(host1)
    assert (targets(host1), name(host1)) == ([host2.ip], peer_name)
    host1.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' weave)")
    state = "docker inspect -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}} {{.RestartCount}}' weave"
    until(lambda: host1.run(state) == "exited no 0", 30, "the router stays dead")

    # The name is stored with the addresses: after a reset, a new machine ID gives a new name.
    host1.run("docker rm -f c1; cp /etc/machine-id /etc/machine-id.before")
    try:
        host1.run(
            "tr 0-9a-f 8-9a-f0-7 </etc/machine-id.before >/etc/machine-id && weave reset --force", timeout=120
        )
        host1.run("weave launch", timeout=120)
        assert name(host1) != peer_name
    finally:
        host1.run("mv /etc/machine-id.before /etc/machine-id")


def test_relaunch_restores_addresses_and_frees_those_of_removed_containers(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts, "--ipalloc-range=10.2.0.0/16")
    exposed = host1.run("weave expose")
    for host, names in ((host1, ("c1",)), (host2, ("c2", "c3"))):
        for container in names:
            host.run(f"weave run --init --name={container} -ti busybox")
    first, freed = address(host1, "c1"), address(host2, "c3")
    wait_for_ping(host2, "c2", first)
    host1.run("weave stop", timeout=120)
    host2.run("weave stop && docker rm -f c3", timeout=120)
    # Without peers: had it lost its state, it would claim the whole range and allocate from the start.
    kept = host2.sh("weave launch", timeout=120)
    assert kept.status == 0 and "Keeping the address range 10.2.0.0/16" in kept.stderr, kept
    assert freed not in host2.run("curl -sS --unix-socket /run/weave/router.sock http://localhost/ip")
    host2.run("weave run --init --name=c4 -ti busybox")
    assert address(host2, "c4") not in (exposed, first)

    host1.run("weave launch $HOST2", timeout=120)
    wait_for_connections(host1, 1)
    restart_router(host1)
    host1.run("weave run --init --name=c5 -ti busybox")
    assert address(host1, "c5") not in (exposed, first)
    wait_for_ping(host2, "c4", first)


def test_a_container_that_stopped_without_the_plugin_starts_with_its_address(host: LabHost) -> None:
    """Docker takes the interface out of the container, and cannot have it deleted."""
    host.run("weave launch", timeout=120)
    host.run("docker run -d --init --net=weave --ip 10.32.7.7 --name c1 busybox sleep 1d")
    host.run("weave stop", timeout=120)
    host.run("docker stop c1", timeout=180)  # the engine looks for the plugin three times
    host.run("weave launch", timeout=120)
    host.run("docker start c1")
    assert address(host, "c1") == "10.32.7.7"


def run_four_ways(host: LabHost) -> None:
    """Use the first addresses of the range and a fixed one, for containers and the host."""
    host.run("weave launch", timeout=120)
    host.run("docker run -d --init --net=weave --name docked busybox sleep 1d")
    host.run("docker run -d --init --name tied busybox sleep 1d && weave attach tied && weave expose")
    host.run(
        f"docker run -d --init --net=weave --ip=10.32.0.{70 + host.number} --name fixed busybox sleep 1d"
    )


def test_merging_meshes_reports_duplicate_addresses_with_working_fixes(two_hosts: TwoHosts) -> None:
    """One of them gives up its database, and keeps its containers."""
    _, host2 = two_hosts
    at_once(*(lambda host=host: run_four_ways(host) for host in two_hosts))
    host2.run(f"weave stop && {LOSE_VOLUME}", timeout=120)
    launched = host2.sh("weave launch $HOST1", timeout=120)
    warnings = re.findall(
        r"^WARNING: (.*), which is also in use on host1.\nTo give .*: (.*)$", launched.stderr, re.M
    )
    assert (
        launched.status == 0 and len(warnings) == 3 and "docker restart docked" in dict(warnings).values()
    ), launched
    doctor = host2.sh("weave doctor")
    assert doctor.status == 11 and all(fix in doctor.stdout for _, fix in warnings), doctor
    for _, fix in warnings:
        host2.run(fix)
    assert "4 addresses in use, all recorded" in host2.sh("weave doctor").stdout
    assert address(host2, "fixed") == "10.32.0.72"
    given = [line.split()[2] for host in two_hosts for line in host.run("weave ps").splitlines()]
    assert len(set(given)) == 8, given

    # Now they share the range, and one cannot leave it by mistake.
    host2.run("weave stop", timeout=120)
    for options, message in (
        (
            "--ipalloc-range=10.40.0.0/16 $HOST1",
            "shares the address range 10.32.0.0/12 with others, and cannot change to",
        ),
        ("--name=7a:00:00:00:00:99 $HOST1", "would lose them as 7a:00:00:00:00:99"),
    ):
        assert_refused(host2.sh(f"weave launch {options}", timeout=120), message)
    again = host2.sh("weave launch", timeout=120)
    assert (again.status, again.stderr) == (0, ""), again
    assert {line.split()[2] for line in host2.run("weave ps").splitlines()} <= set(given)


def test_dns_socket_stays_open_during_a_relaunch(host: LabHost) -> None:
    host.run("weave launch-router", timeout=180)
    read_inode = "ss -Hlune sport = :53 | grep -o 'ino:[0-9]*'"
    host.run("weave dns-add 10.32.9.9 -h db.weave.local")
    before = host.run(read_inode)
    host.run("weave relaunch --recreate router", timeout=180)
    assert host.run(read_inode) == before
    assert host.run("weave dns-lookup db") == "10.32.9.9"
    host.run("weave relaunch --no-dns", timeout=180)
    assert host.sh(read_inode).stdout == ""
