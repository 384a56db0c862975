"""Weave's networks and state are restored after `docker ... prune`."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines
from tests.lab.operations import start
from tests.lab.stored_config import LOSE_VOLUME

TwoHosts = tuple[LabHost, LabHost]


def networks(host: LabHost) -> dict[str, dict[str, Any]]:
    """Subnet, driver and options of each weave network, by name."""
    listed = host.run("docker network ls -q --filter driver=weave --filter driver=weavemesh | sort -u")
    details = json.loads(host.run(f"docker network inspect {' '.join(listed.split())}")) if listed else []
    return {
        network["Name"]: {key: network[key] for key in ("Driver", "Options", "IPAM", "Labels", "Internal")}
        for network in details
    }


def test_pruned_networks_come_back_with_their_containers(launched_pair: TwoHosts) -> None:
    """Docker prunes a network although stopped containers belong to it."""
    host1, host2 = launched_pair
    host1.run("weave network create works")
    before = networks(host1)
    assert sorted(before) == ["weave", "works"]
    for network in before:
        options = f"--net={network} --network-alias=alias-{network}.weave.local"
        host1.run(f"docker create --init --name of-{network} {options} busybox sleep 1d")
    host1.run("docker create --init --name fixed --net=weave --ip=10.32.77.7 busybox sleep 1d")
    assert "weave" in host1.run("docker network prune -f")
    until(lambda: networks(host1) == before, 20, "both networks are there again")
    until(lambda: host1.run("docker start fixed") == "fixed", 10, "it starts on the new network")
    host1.run("docker start of-weave of-works")
    assert "10.32.77.7/" in host1.run("docker exec fixed ip -4 -o addr")
    host2.run("docker run -d --init --name far --net=weave $(weave dns-args) busybox sleep 1d")
    wait_for_ping(host2, "far", "alias-weave.weave.local")
    host1.run("docker rm -f fixed of-weave of-works")
    assert "weave" in host1.run("docker system prune -f")
    until(lambda: networks(host1) == before, 20, "both networks are there again")


@on_engines("28.5", night=("20.10",))
def test_stopped_containers_keep_their_settings(host: LabHost, engine: str) -> None:
    """The log names the container that can no longer start."""
    has_priority = engine == "28.5"
    host.run("weave launch", timeout=120)
    options = "--mac-address=02:00:00:00:00:11 --ip=10.32.77.8 --network-alias=kept"
    host.run(f"docker run -d --init --name set --net=weave {options} busybox sleep 1d")
    host.run("docker run -d --init --name second busybox sleep 1d")
    host.run(f"docker network connect {'--gw-priority=7' if has_priority else ''} weave second")
    network_id = host.run("docker network inspect -f '{{.Id}}' weave")
    host.run(f"docker run --name by-id --net={network_id} busybox true")
    host.run("docker stop set second")
    assert "weave" in host.run("docker network prune -f")
    log = "docker logs weaveplugin 2>&1 | grep -E 'connected container|can no longer start'"
    until(lambda: len(host.run(log).splitlines()) == 3, 20, "the plugin has handled all three containers")
    host.run("docker start set second")
    assert "02:00:00:00:00:11" in host.run("docker exec set ip -o link")
    assert "10.32.77.8/" in host.run("docker exec set ip -4 -o addr")
    second, kept = (
        json.loads(host.run(f"docker inspect -f '{{{{json .NetworkSettings.Networks.weave}}}}' {name}"))
        for name in ("second", "set")
    )
    assert second.get("GwPriority") == (7 if has_priority else None)
    assert "kept" in kept["Aliases"]
    if engine == "20.10":
        host.run("docker start by-id")
        return
    # Since version 25, Docker looks for the id at each start.
    assert host.sh("docker start by-id").status != 0
    message = "container by-id can no longer start: it was created with the ID of network weave"
    assert host.run(log).count(message) == 1
    assert "container by-id refers to the ID of an earlier network weave" in host.sh("weave doctor").stdout


@pytest.mark.refrains("create the network `weave`")
def test_explicitly_removed_network_is_recreated_only_at_plugin_start(launched_host: LabHost) -> None:
    host = launched_host
    host.run("docker network rm weave && docker container prune -f")
    seen = host.sh("weave doctor")
    assert "network weave is missing" in seen.stdout, seen
    assert networks(host) == {}
    host.run("docker restart weaveplugin")
    until(lambda: "weave" in networks(host), 20, "the network is there again")


def test_addresses_stay_taken_without_the_volume(host: LabHost) -> None:
    """As after `docker stop` of the daemons and a prune, which leaves no copy of the volume."""
    host.run("weave launch", timeout=120)
    host.run("weave network create works")
    taken = {start(host, f"on-{network}", f"--net={network}") for network in ("weave", "works")}
    host.run(f"weave stop && {LOSE_VOLUME}", timeout=60)
    host.run("weave launch", timeout=120)
    later = {start(host, f"later{number}") for number in range(3)}
    assert not taken & later
    host.run("docker rm -f on-weave on-works later0 later1 later2")
    until(lambda: "(0 active)" in host.run("weave status ipam"), 20, "all addresses are released")
