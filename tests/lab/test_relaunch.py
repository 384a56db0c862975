"""What a launch takes over of the one before, and what it does not: peers, name, range, addresses, policy."""

from __future__ import annotations

import re

from tests.lab.asking import address, at_once, launch_joined, meets
from tests.lab.checks import is_refused, pings, until
from tests.lab.hosts import LabHost

Two = tuple[LabHost, LabHost]


def targets(host: LabHost) -> list[str]:
    said = host.run("weave report -f '{{range .Router.Targets}}{{.}} {{end}}'")
    return sorted(said.split())


def name(host: LabHost) -> str:
    return host.run("weave report -f '{{.Router.Name}}'")


def restart_router(host: LabHost) -> None:
    """By Docker, as a crash or an update of the engine does: no command of ours takes part."""
    host.run("docker restart -t 5 weave")
    until(lambda: host.sh("weave status").status == 0, 60, "the router is back")


def test_a_launch_knows_the_last_one_s_peers_and_name_as_far_as_it_is_told_to(two_hosts: Two) -> None:
    one, two = two_hosts
    one.run("weave launch --init-peer-count=1 --ipalloc-range=10.2.0.0/16 $HOST1 $HOST2", timeout=120)
    called = name(one)
    one.run("weave prime && weave forget $HOST1 && weave connect 10.2.2.2")
    changed = sorted([two.ip, "10.2.2.2"])
    restart_router(one)
    assert targets(one) == changed

    # As scripts for Weave Net resume; after a reboot, nothing starts by itself.
    one.run("weave stop", timeout=120)
    one.power_off()
    one.boot()
    assert one.run("docker ps -q") == "" and "is not present" in one.sh("weave status").stderr
    one.run("docker start weave")
    until(lambda: one.sh("weave status").status == 0, 60, "the router is back")
    daemons = ["weaveplugin", "weaveproxy", "weave"]
    until(lambda: one.run("docker ps -a --format '{{.Names}}'").split() == daemons, 20, "all are back")
    assert (targets(one), name(one)) == (changed, called)

    # Another range: what was of the old one is forgotten, and addresses are there at once.
    one.run("weave stop && ip link del weave", timeout=120)
    one.run("weave launch --resume --init-peer-count=1 --ipalloc-range=10.3.0.0/16", timeout=120)
    assert (targets(one), name(one)) == (changed, called)
    assert one.run("weave run --init --name=c1 -ti busybox") and address(one, "c1") == "10.3.0.1"

    one.run("weave stop && weave launch --no-restart --ipalloc-range=10.3.0.0/16 $HOST2", timeout=180)
    assert targets(one) == [two.ip]
    restart_router(one)
    assert (targets(one), name(one)) == ([two.ip], called)
    one.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' weave)")
    state = "docker inspect -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}} {{.RestartCount}}' weave"
    until(lambda: one.run(state) == "exited no 0", 30, "the router stays dead")

    # The name belongs to the addresses: where both are given up another machine id makes another one.
    one.run("docker rm -f c1; cp /etc/machine-id /etc/machine-id.before")
    try:
        one.run(
            "tr 0-9a-f 8-9a-f0-7 </etc/machine-id.before >/etc/machine-id && weave reset --force", timeout=120
        )
        one.run("weave launch", timeout=120)
        assert name(one) != called
    finally:
        one.run("mv /etc/machine-id.before /etc/machine-id")


def test_addresses_are_known_again_and_those_of_the_dead_are_free(two_hosts: Two) -> None:
    one, two = two_hosts
    launch_joined(two_hosts, "--ipalloc-range=10.2.0.0/16")
    exposed = one.run("weave expose")
    for host, names in ((one, ("c1",)), (two, ("c2", "c3"))):
        for container in names:
            host.run(f"weave run --init --name={container} -ti busybox")
    first, of_the_dead = address(one, "c1"), address(two, "c3")
    pings(two, "c2", first)
    one.run("weave stop", timeout=120)
    two.run("weave stop && docker rm -f c3", timeout=120)
    # Alone: had it forgotten everything, it would divide the range for itself and begin at the front.
    kept = two.sh("weave launch", timeout=120)
    assert kept.status == 0 and "Keeping the address range 10.2.0.0/16" in kept.stderr, kept
    assert of_the_dead not in two.run("curl -sS --unix-socket /run/weave/router.sock http://localhost/ip")
    two.run("weave run --init --name=c4 -ti busybox")
    assert address(two, "c4") not in (exposed, first)

    one.run("weave launch $HOST2", timeout=120)
    meets(one, 1)
    restart_router(one)
    one.run("weave run --init --name=c5 -ti busybox")
    assert address(one, "c5") not in (exposed, first)
    pings(two, "c4", first)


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
    """The first addresses of the range, and a fixed one, for containers and the host."""
    host.run("weave launch", timeout=120)
    host.run("docker run -d --init --net=weave --name docked busybox sleep 1d")
    host.run("docker run -d --init --name tied busybox sleep 1d && weave attach tied && weave expose")
    host.run(
        f"docker run -d --init --net=weave --ip=10.32.0.{70 + host.number} --name fixed busybox sleep 1d"
    )


def test_addresses_of_two_meshes_that_become_one_are_replaced_as_the_launch_says(two_hosts: Two) -> None:
    """One of them gives up its database, and keeps its containers."""
    _, two = two_hosts
    at_once(*(lambda host=host: run_four_ways(host) for host in two_hosts))
    two.run("weave stop && docker volume rm weavedb", timeout=120)
    launched = two.sh("weave launch $HOST1", timeout=120)
    said = re.findall(
        r"^WARNING: (.*), which is also in use on host1.\nTo give .*: (.*)$", launched.stderr, re.M
    )
    assert launched.status == 0 and len(said) == 3 and "docker restart docked" in dict(said).values(), (
        launched
    )
    examined = two.sh("weave doctor")
    assert examined.status == 11 and all(cure in examined.stdout for _, cure in said), examined
    for _, cure in said:
        two.run(cure)
    assert "4 addresses in use, each recorded" in two.sh("weave doctor").stdout
    assert address(two, "fixed") == "10.32.0.72"
    given = [line.split()[2] for host in two_hosts for line in host.run("weave ps").splitlines()]
    assert len(set(given)) == 8, given

    # Now they share the range, and one cannot leave it by mistake.
    two.run("weave stop", timeout=120)
    for words, says in (
        (
            "--ipalloc-range=10.40.0.0/16 $HOST1",
            "shares the address range 10.32.0.0/12 with others, and cannot change to",
        ),
        ("--name=7a:00:00:00:00:99 $HOST1", "would lose them as 7a:00:00:00:00:99"),
    ):
        is_refused(two.sh(f"weave launch {words}", timeout=120), says)
    again = two.sh("weave launch", timeout=120)
    assert (again.status, again.stderr) == (0, ""), again
    assert {line.split()[2] for line in two.run("weave ps").splitlines()} <= set(given)
