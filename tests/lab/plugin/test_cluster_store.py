"""Driver `weave` with a cluster store: global networks, isolated from each other.

Engine 20.10 is the last to support cluster stores. The hosts are shared by the whole module, and each test
uses its own networks.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import ping, resolves, until, wait_for_ping
from tests.lab.helpers.operations import address, launch_joined, networks
from tests.lab.plugin.etcd import Etcd

TwoHosts = tuple[LabHost, LabHost]


@pytest.fixture(scope="module")
def cluster(image_cache: Path) -> Iterator[TwoHosts]:
    """Two hosts whose engines share a store, and whose routers are connected."""
    with (
        tempfile.TemporaryDirectory(prefix="weave-etcd-") as directory,
        Lab(engines.prepare("20.10"), image_cache=image_cache) as lab,
        Etcd(lab.switch, Path(directory)) as etcd,
    ):
        hosts = lab.host(1), lab.host(2)
        for host in hosts:
            settings = {
                "cluster-store": etcd.url.replace("http:", "etcd:"),
                "cluster-advertise": f"{host.ip}:2376",
                "live-restore": True,
            }
            host.run("mkdir -p /etc/docker && cat >/etc/docker/daemon.json", stdin=json.dumps(settings))
            host.restart_engine()
        launch_joined(hosts)
        yield hosts


def run(host: LabHost, name: str, options: str) -> None:
    host.run(f"docker run -d --init --name {name} {options} busybox sleep 1d")


def remove(hosts: TwoHosts, *unused: str) -> None:
    """Remove all user containers, then these networks."""
    for host in hosts:
        host.run("docker ps -a --format '{{.Names}}' | grep -v '^weave' | xargs -r docker rm -f")
    hosts[0].run(f"docker network rm {' '.join(unused)}")


@pytest.mark.night
def test_networks_are_global_and_isolated(cluster: TwoHosts) -> None:
    host1, host2 = cluster
    host1.run("docker network create --driver weave --subnet 10.50.1.0/24 red")
    host1.run("docker network create --driver weave blue")
    host2.run("docker network create --driver weave --ipam-driver weave --subnet 10.33.1.0/24 green")
    wanted = {"red", "blue", "green"}
    until(lambda: networks(host1) == networks(host2) == wanted, 10, "both hosts know all networks")
    for network in sorted(wanted):
        run(host1, f"{network}1", f"--net={network} -h {network}1.weave.local $(weave dns-args)")
        run(host2, f"{network}2", f"--net={network} $(weave dns-args)")
    addresses = {network: address(host1, f"{network}1") for network in wanted}
    others = {network: address(host2, f"{network}2") for network in wanted}
    assert len({*addresses.values(), *others.values()}) == 6
    assert addresses["red"].startswith("10.50.1.") and others["green"].startswith("10.33.1.")
    for network in sorted(wanted):
        wait_for_ping(host2, f"{network}2", addresses[network])
        wait_for_ping(host2, f"{network}2", f"{network}1")
        wait_for_ping(host1, f"{network}1", f"{network}2")
        _wait_for_names(host2, f"{network}1", addresses[network])
    assert resolves(host2, "red2", "green1.weave.local") == addresses["green"]
    for network in sorted(wanted):
        for other in sorted(wanted - {network}):
            assert not ping(host1, f"{network}1", others[other], timeout=1)
    remove((host1, host2), "red", "blue", "green")
    until(lambda: networks(host1) == networks(host2) == set(), 10, "both hosts have forgotten the networks")
    until(lambda: "weavebr-" not in host1.run("ip -br link"), 15, "the host that removed them kept no device")


def _wait_for_names(host: LabHost, name: str, expected: str) -> None:
    until(lambda: host.run(f"weave dns-lookup {name}") == expected, 10, f"weaveDNS knows {name}")


@pytest.mark.night
def test_options_are_honoured(cluster: TwoHosts) -> None:
    host1, host2 = cluster
    host1.run("docker network create -d weave --subnet 10.50.2.0/24 -o works.weave.multicast=true opts")
    host1.run(
        "docker network create -d weave --subnet 10.50.3.0/24 --internal"
        " -o com.docker.network.driver.mtu=1300 inner"
    )
    refused = host1.sh("docker network create -d weave -o works.weave.multicast=perhaps odd")
    assert refused.status == 1 and "invalid value of option" in refused.stderr
    run(host1, "fixed", "--net=opts --ip 10.50.2.77 --mac-address 02:00:00:00:00:77")
    run(host2, "other", "--net=opts")
    assert address(host1, "fixed") == "10.50.2.77"
    assert "02:00:00:00:00:77" in host1.run("docker exec fixed ip link show ethwe0")
    wait_for_ping(host2, "other", "10.50.2.77")
    assert "224.0.0.0/4 dev ethwe0" in host1.run("docker exec fixed ip route")
    run(host1, "walled", "--net=inner")
    run(host2, "walled2", "--net=inner")
    for host, name in ((host1, "walled"), (host2, "walled2")):
        assert "mtu 1300" in host.run(f"docker exec {name} ip link show ethwe0")
        assert "default" not in host.run(f"docker exec {name} ip route")
    wait_for_ping(host2, "walled2", "walled")
    # Connect a running container to a second network, and disconnect it again.
    host2.run("docker network connect inner other")
    wait_for_ping(host2, "other", "walled")
    wait_for_ping(host2, "other", "fixed")
    host2.run("docker network disconnect inner other")
    assert not ping(host2, "other", address(host1, "walled"), timeout=1)
    wait_for_ping(host2, "other", "fixed")
    remove((host1, host2), "opts", "inner")


@pytest.mark.night
def test_network_can_opt_out_of_isolation(cluster: TwoHosts) -> None:
    host1, host2 = cluster
    host1.run("docker network create -d weave --subnet 10.50.4.0/24 -o works.weave.isolated=false open")
    run(host1, "door", "--net=open")
    assert "master weave " in host1.run("ip link | grep vethwl")
    run(host2, "window", "--net=open")  # this host's plugin never received the network's options
    assert "master weave " in host2.run("ip link | grep vethwl")
    wait_for_ping(host2, "window", "door")
    run(host2, "room", "--net=weave")
    host2.run("weave attach 10.50.4.200/24 room")
    wait_for_ping(host2, "room", address(host1, "door"))
    remove((host1, host2), "open")


@pytest.mark.night
def test_containers_survive_restarts_of_engine_router_and_plugin(cluster: TwoHosts) -> None:
    host1, host2 = cluster
    host1.run("docker network create -d weave --subnet 10.50.5.0/24 long")
    run(host1, "near", "--net=long --restart=always")
    run(host2, "far", "--net=long")
    wait_for_ping(host2, "far", "near")
    process = host1.run("docker inspect -f '{{.State.Pid}}' near")
    host1.restart_engine()  # with live-restore
    until(lambda: host1.sh("weave status").status == 0, 30, "the router answers")
    assert host1.run("docker inspect -f '{{.State.Pid}}' near") == process
    wait_for_ping(host2, "far", "near")
    host1.run("weave stop && weave launch $HOST2", timeout=120)
    wait_for_ping(host2, "far", "near")
    run(host1, "late", "--net=long")
    wait_for_ping(host2, "far", "late")
    host1.run("docker rm -f near late")
    remove((host1, host2), "long")
