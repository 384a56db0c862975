"""Weave's networks and state are restored after `docker ... prune`."""

import json

import pytest

from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import address, start
from tests.lab.helpers.stored_config import LOSE_VOLUME
from tests.lab.launch.containers import RUN, SLEEP, run


def read_networks(host):
    """Subnet, driver and options of each weave network, by name."""
    listed = host.run("docker network ls -q --filter driver=weave --filter driver=weavemesh").split()
    details = json.loads(host.run(f"docker network inspect {' '.join(listed)}")) if listed else []
    return {
        network["Name"]: {key: network[key] for key in ("Driver", "Options", "IPAM", "Labels", "Internal")}
        for network in details
    }


def read_endpoint(host, container):
    return json.loads(host.run(f"docker inspect {container}"))[0]["NetworkSettings"]["Networks"]["weave"]


@on_engines("28.5", night=("20.10",))
@pytest.mark.acts("reconnect a stopped container", "create the network `weave`")
@pytest.mark.plain_hosts
def test_pruned_networks_come_back_with_their_stopped_containers(launched_host, engine):
    """Docker prunes a network although stopped containers belong to it."""
    host, is_recent = launched_host, engine == "28.5"
    host.run("weave network create works")
    before = read_networks(host)
    assert sorted(before) == ["weave", "works"]
    host.run(f"docker create --init --name created --net=works {SLEEP}")
    settings = "--mac-address=02:00:00:00:00:11 --ip=10.32.77.8 --network-alias=kept.weave.local"
    host.run(f"{RUN} --name fixed --net=weave {settings} {SLEEP}")
    host.run(f"{RUN} --name second $(weave dns-args) {SLEEP}")
    host.run(f"docker network connect {'--gw-priority=7' if is_recent else ''} weave second")
    if is_recent:  # older engines have one MAC address for each container
        networks = "--net=name=weave --net=name=works,mac-address=02:00:00:00:00:22"
        host.run(f"{RUN} --name both {networks} {SLEEP} && docker stop both")
    host.run("docker run --name by-id --net=$(docker network inspect -f '{{.Id}}' weave) busybox true")
    since = host.run("docker stop fixed second >/dev/null && date +%s.%N")

    assert {"weave", "works"} <= set(host.run("docker network prune -f").split())
    log = f"docker logs --since {since} weaveplugin 2>&1 | grep -E 'connected container|can no longer start'"
    expected = 5 if is_recent else 3
    until(lambda: len(host.run(log).splitlines()) == expected, 60, "the plugin has handled those that ran")
    until(lambda: read_networks(host) == before, 60, "both networks are there again")
    host.run("docker start created fixed second")
    assert address(host, "created") and address(host, "fixed") == "10.32.77.8"
    assert "02:00:00:00:00:11" in host.run("docker exec fixed ip -o link")
    assert read_endpoint(host, "second").get("GwPriority") == (7 if is_recent else None)
    wait_for_ping(host, "second", "kept.weave.local")

    # Since version 25, Docker looks for the ID at each start.
    assert (host.sh("docker start by-id").status != 0) == is_recent
    if is_recent:
        assert "02:00:00:00:00:22" in host.run("docker start both && docker exec both ip -o link")
        assert "by-id can no longer start: it was created with the ID of network weave" in host.run(log)
        assert "by-id refers to the ID of an earlier network weave" in host.sh("weave doctor").stdout


@pytest.mark.acts("restart a container on a recreated network")
@pytest.mark.refrains("restart a container on a recreated network")
@pytest.mark.plain_hosts
def test_containers_with_two_networks_return_if_they_were_started_too_early_after_a_prune(host):
    run(host, "weave launch --proxy=false && weave network create works")
    host.run("docker network create --label kept plain")
    for name, second in {"both": "works", "mixed": "plain"}.items():
        host.run(f"{RUN} --name {name} --restart=always --net=weave {SLEEP}")
        host.run(f"docker network connect {second} {name}")
    host.run(f"{RUN} --name idle --restart=always --net=weave {SLEEP}")
    host.run(f"{RUN} --name moved --restart=always --net=works {SLEEP}")
    host.run("docker network connect plain moved && docker network disconnect works moved")
    # Without the router, the plugin cannot recreate the networks, as when a shutdown follows the prune.
    host.run("docker stop both mixed moved idle weave && docker network prune -f --filter label!=kept")
    assert read_networks(host) == {}
    assert_refused(host.sh("docker start both"), "not found")
    assert_refused(host.sh("docker start moved"), "network works not found")
    # Docker connects the networks in random order, which decides between the name and the ID.
    until(lambda: "network weave not found" in host.sh("docker start mixed").stderr, 60, "it has the name")

    host.run("docker start weave")
    running = "docker ps --filter network=weave --format '{{.Names}}' | sort"
    until(lambda: host.run(running).split() == ["both", "mixed"], 60, "they run again")
    until(
        lambda: host.run("docker exec both ip -o -4 address | grep -c ethwe; true") == "2",
        30,
        "it is on both",
    )
    until(lambda: host.run("docker ps -q --filter name=moved"), 60, "it runs although it has left `works`")


@pytest.mark.refrains("create the network `weave`")
@pytest.mark.plain_hosts
def test_explicitly_removed_network_is_recreated_only_at_plugin_start(launched_host):
    host = launched_host
    host.run("docker network rm weave && docker container prune -f")
    seen = host.sh("weave doctor")
    assert "network weave is missing" in seen.stdout, seen
    assert read_networks(host) == {}
    host.run("docker restart weaveplugin")
    until(lambda: "weave" in read_networks(host), 60, "the network is there again")


@pytest.mark.night
def test_addresses_stay_taken_without_the_volume(host):
    """As after `docker stop` of the daemons and a prune, which leaves no copy of the volume."""
    run(host, "weave launch && weave network create works")
    taken = {start(host, f"on-{network}", f"--net={network}") for network in ("weave", "works")}
    run(host, f"weave stop && {LOSE_VOLUME} && weave launch")
    assert taken.isdisjoint(start(host, f"later{number}") for number in range(3))
    host.run("docker rm -f on-weave on-works later0 later1 later2")
    until(lambda: "(0 active)" in host.run("weave status ipam"), 60, "all addresses are released")
