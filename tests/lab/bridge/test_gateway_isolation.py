"""docker_gwbridge isolates its containers without cutting off the guests on the host's other bridges."""

import pytest

from tests.advice import decided
from tests.lab.bridge.engine_config import inspect_gateway, wait_for_plugin
from tests.lab.dns.probes import list_findings
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.firewalls import run_nft
from tests.lab.helpers.guests import ADD_GUESTS, guests_connect, list_open_paths
from tests.lab.helpers.operations import start

_TABLE = "inet weave-gateway"


def read_icc(host):
    return inspect_gateway(host)["Options"]["com.docker.network.bridge.enable_icc"]


def read_subnet(host):
    return inspect_gateway(host)["IPAM"]["Config"][0]["Subnet"]


def launch_beside_guests(host, *, filters_bridges):
    """Start the containers `web` and `other` on different networks."""
    host.set_bridge_filter(filters_bridges)
    host.run(ADD_GUESTS)
    host.run("weave launch && weave network create shop", timeout=300)
    start(host, "web", "--net=shop")
    start(host, "other")


def wait_for_bindings(host, *containers):
    """The router has bound their ports to the addresses from Docker, and they still reach the host."""
    endpoints = inspect_gateway(host)["Containers"].values()
    aliases = {f"alias weave-gateway: {row['MacAddress']} {row['IPv4Address']}" for row in endpoints}
    assert len(aliases) == len(containers)
    until(lambda: all(alias in host.run("ip link") for alias in aliases), 30, "the ports are bound")
    for container in containers:
        wait_for_ping(host, container, "$HOST1")


@pytest.mark.acts("add rules for `docker_gwbridge`")
@pytest.mark.guarantees("IP packets to another container on `docker_gwbridge`")
def test_weave_isolates_the_containers_of_a_host_that_filters_no_bridge(spare_host):
    host = spare_host
    launch_beside_guests(host, filters_bridges=False)
    wait_for_bindings(host, "web", "other")
    host.run("docker stop weave")
    assert guests_connect(host)
    assert list_open_paths(host, "web", "other") == []
    run_nft(host, f"delete table {_TABLE}")
    until(lambda: "drop" in run_nft(host, f"list table {_TABLE}"), 60, "the plugin has restored the rule")

    host.run("weave stop", timeout=120)
    assert list_open_paths(host, "web", "other") == []
    run_nft(host, f"delete table {_TABLE}")
    host.run("iptables -F WEAVE-FORWARD")
    assert list_open_paths(host, "web", "other") == ["bridged", "routed"]
    (finding,) = list_findings(host, "gateway.isolation")
    host.run(finding["mend"], timeout=300)
    until(lambda: not list_findings(host, "gateway.isolation"), 60, "the rule is back")

    # Another program's filtering does not make a pruned bridge depend on it.
    host.run("docker rm -f web other && docker network rm docker_gwbridge")
    host.set_bridge_filter(True)
    start(host, "next")
    assert read_icc(host) == "true"

    host.run("docker rm -f next")
    assert f"nftables table {_TABLE.replace(' ', '/')}" in host.run("weave reset --dry-run")
    host.run("weave reset", timeout=120)
    assert "docker_gwbridge" not in host.run("docker network ls")
    assert "weave" not in run_nft(host, "list tables")


@pytest.mark.refrains("add rules for `docker_gwbridge`")
@pytest.mark.guarantees("IP packets to another container on `docker_gwbridge`")
def test_docker_isolates_the_containers_of_a_host_that_filters_all_bridges(spare_host):
    host = spare_host
    launch_beside_guests(host, filters_bridges=True)
    assert read_icc(host) == "false"
    wait_for_bindings(host, "web", "other")

    # The bridge stays Docker's when nothing else filters any more, as after an upgrade of Docker or weave.
    host.stop_engine()
    host.set_bridge_filter(False)
    host.start_engine()
    wait_for_plugin(host)
    host.run("docker start web other")
    assert "weave" not in run_nft(host, "list tables")
    assert not guests_connect(host)

    output = host.run("weave stop && weave launch --resume 2>&1", timeout=300)
    assert "the firewall cuts off the guests on br0" in output
    (finding,) = list_findings(host, "gateway.guests")
    assert finding["verdict"] == "note" and finding["mend"] in output
    host.run(decided(finding["mend"]))
    assert guests_connect(host)
    assert not list_findings(host, "gateway.guests")
    host.run("weave stop", timeout=120)
    assert list_open_paths(host, "web", "other") == []


@pytest.mark.night
def test_a_later_swarm_gets_dockers_isolation(spare_host):
    host = spare_host
    host.run("weave launch", timeout=300)
    start(host, "web")
    host.run("docker swarm init --advertise-addr $HOST1")
    until(lambda: "ingress-sbox" in inspect_gateway(host)["Containers"], 60, "the swarm runs")
    (finding,) = list_findings(host, "gateway.settings")
    assert (finding["verdict"], "enable_icc=false" in finding["seen"]) == ("note", True)
    assert "--opt=com.docker.network.bridge.enable_icc=false" in finding["mend"]
    host.run("docker rm -f web")
    assert "nothing isolates its containers" in host.run("weave reset --force 2>&1", timeout=120)
    assert list_findings(host, "gateway.settings")


@pytest.mark.acts("move `docker_gwbridge`")
@pytest.mark.refrains("move `docker_gwbridge`", "add rules for `docker_gwbridge`")
def test_the_bridge_avoids_the_subnets_of_the_mesh(launched_host):
    host = launched_host
    host.run("docker network rm docker_gwbridge; weave network create --subnet 172.18.0.0/16 proxy")
    start(host, "traefik", "--net=proxy")
    assert read_subnet(host) == "172.19.0.0/16"
    assert inspect_gateway(host)["IPAM"]["Config"][0]["Gateway"] == "172.19.0.1"
    wait_for_ping(host, "traefik", "$HOST1")

    # An existing bridge keeps its subnet until a container needs that.
    host.run("docker rm -f traefik && weave network create --subnet 172.19.5.0/24 late")
    wait_for_plugin(host)
    assert read_subnet(host) == "172.19.0.0/16"
    start(host, "late", "--net=late")
    assert read_subnet(host) == "172.20.0.0/16"
    wait_for_ping(host, "late", "$HOST1")

    # The operator's bridge is neither moved nor isolated.
    host.run("docker rm -f late && docker network rm docker_gwbridge")
    named = "-o com.docker.network.bridge.name=docker_gwbridge"
    own = host.run(f"docker network create --subnet 172.19.0.0/16 {named} docker_gwbridge")
    host.sh("docker run --rm --net=late busybox true")
    assert inspect_gateway(host)["Id"] == own
    assert "weave" not in run_nft(host, "list tables")
    host.run("docker network rm docker_gwbridge")
