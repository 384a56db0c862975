"""`weave reset` removes all of weave's resources, and Docker stays responsive."""

from __future__ import annotations

import os
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lab.hosts import Lab, LabHost

#: Docker logs each retry of a call to a missing plugin, for 15 s.
_RETRY = re.compile("Unable to (?:locate|connect to) plugin")
#: Each takes a second to create and to disconnect.
_CONTAINERS = int(os.environ.get("WEAVE_LAB_ATTACHED", "3"))
_END_S = 30.0

#: The rules are sorted because the router reorders them shortly after Docker has created docker_gwbridge.
_LIST_STATE = (
    "docker ps -aq; docker network ls -q; ls /sys/class/net; iptables -S | sort; ls /run/docker/plugins"
)

LEFTOVERS = {
    "containers": "docker ps -aq --filter label=works.weave",
    "networks": "docker network ls -q --filter driver=weavemesh; docker network ls -q --filter driver=weave",
    "volumes": "docker volume ls -q",
    "devices": "ip -o link | grep -E ': (weave|vethw)'",
    "rules": "(iptables-nft-save; iptables-legacy-save) 2>/dev/null | grep -i weave",
    "sockets": "ls /run/docker/plugins | grep weave",
    "ports": "ss -Hlntu '( sport = :6783 or sport = :6784 )'",
}


def assert_nothing_left(host: LabHost) -> None:
    for what, command in LEFTOVERS.items():
        assert host.sh(command).stdout == "", f"{what} are left on {host.name}"
    log = host.disk / "dockerd.log"
    logged = len(log.read_text())
    host.run("docker volume ls")
    host.run("docker network ls")
    host.run("docker run --rm busybox true")
    assert not _RETRY.search(log.read_text(), logged)


def start(host: LabHost, network: str = "weave") -> str:
    return host.run(f"docker run --net={network} -d --init busybox sleep 1d")


@pytest.mark.smoke
@pytest.mark.full
def test_nothing_is_left_of_a_used_network(lab: Lab) -> None:
    host1, host2 = lab.hosts(2)
    host1.run("weave launch")
    host2.run("weave launch-router $HOST1")
    host1.run("docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.33.0.0/16 other")
    containers = [start(host1), start(host1, "other")]
    host1.run(f"weave attach 10.2.1.1/24 {start(host1, 'bridge')}")
    host1.run("weave expose && weave attach-bridge")
    lab.partition([host1], [host2])
    host1.run(f"docker rm -f {' '.join(containers)}")
    lab.unblock()
    host1.run("weave reset")
    assert_nothing_left(host1)
    host1.run("weave launch")
    start(host1)


def test_attached_containers_are_listed_and_disconnected(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    host.run("docker run --net=weave -d --init --name attached busybox sleep 1d")
    host.run("docker run --net=weave -d --init --name ended busybox sleep 1d && docker stop ended")
    before = host.run(_LIST_STATE)
    refused = host.sh("weave reset")
    assert refused.status == 1 and refused.stdout == ""
    assert "  network weave: attached, ended (stopped)\n" in refused.stderr and "--force" in refused.stderr
    assert host.run(_LIST_STATE) == before

    # A stop and a launch, as in an upgrade, leave both unchanged.
    host.run("docker rm -f attached")
    assert "stay" in host.sh("weave stop").stderr
    host.run("weave launch && docker start ended", timeout=120)
    result = host.sh("weave reset --force")
    assert (result.status, result.stderr) == (0, "Disconnected from network weave: ended.\n")
    assert_nothing_left(host)
    host.run("docker rm -f ended", timeout=10)


@pytest.mark.night
@pytest.mark.parametrize("trouble", ["router dead", "plugin dead", "Docker restarts"])
def test_reset_with_many_containers_finishes_in_time(host: LabHost, trouble: str) -> None:
    host.run("weave launch", timeout=120)
    names = [f"c{number}" for number in range(_CONTAINERS)]
    host.run(
        f"for name in {' '.join(names)}; do"
        " docker run --net=weave -d --init --name $name busybox sleep 1d >/dev/null & done; wait",
        timeout=180,
    )
    dead = {"router dead": "weave", "plugin dead": "weaveplugin"}.get(trouble)
    if dead is not None:
        host.run(f"docker update --restart=no {dead} && docker kill {dead}")
        refused = host.sh("weave reset")
        assert refused.status == 1 and "--force" in refused.stderr
    began = time.monotonic()
    with ThreadPoolExecutor(1) as worker:
        restarted = worker.submit(host.restart_engine) if dead is None else None
        result = host.sh("weave reset --force", timeout=120)
        took = time.monotonic() - began
        if restarted is not None:
            restarted.result()
    assert result.status == 0 and took < _END_S, (took, result)
    assert all(name in result.stderr for name in names), result
    assert_nothing_left(host)


@pytest.mark.smoke
@pytest.mark.full
def test_reset_of_a_host_that_never_had_weave_does_nothing(host: LabHost) -> None:
    assert host.sh("weave reset").status == 0
    assert_nothing_left(host)
