"""docker_gwbridge isolates its containers without cutting off the guests on the host's other bridges."""

import json

import pytest

from tests.advice import covers
from tests.lab.checks import until, wait_for_ping
from tests.lab.dns.probes import list_findings
from tests.lab.firewalls import firewalls_on
from tests.lab.guests import ADD_GUESTS, NO_BRIDGE_FILTER, guests_connect, list_open_paths
from tests.lab.matrix import on_engines
from tests.lab.operations import start
from tests.lab.other_builds import OTHER, install_release

pytestmark = [pytest.mark.night, pytest.mark.timeout(900)]

#: The last one in which Docker always isolated the bridge.
_OLD_RELEASE = "516f65ce"
_TABLE = "inet weave-gateway"


@pytest.fixture
def home(host):
    with firewalls_on(host):
        host.run(f"{NO_BRIDGE_FILTER}\n{ADD_GUESTS}")
        yield host


def read_icc(host):
    (bridge,) = json.loads(host.run("docker network inspect docker_gwbridge"))
    return bridge["Options"]["com.docker.network.bridge.enable_icc"]


def start_pair(host, weave="weave"):
    host.run(f"{weave} network create shop")
    start(host, "web", "--net=shop")
    start(host, "other")


@covers("gateway.isolation")
@pytest.mark.refrains("add rules for `docker_gwbridge`")
def test_isolation_needs_no_router_and_returns_after_a_flush(home):
    home.run("weave launch", timeout=300)
    start_pair(home)
    home.run("docker stop weave")
    assert guests_connect(home)
    assert list_open_paths(home, "web", "other") == []
    home.run(f"nft delete table {_TABLE}")
    until(lambda: "drop" in home.run(f"nft list table {_TABLE}"), 20, "the plugin has restored the rule")

    home.run("weave stop", timeout=120)
    assert list_open_paths(home, "web", "other") == []
    home.run(f"nft delete table {_TABLE}")
    assert list_open_paths(home, "web", "other") == ["bridged", "routed"]
    (finding,) = list_findings(home, "gateway.isolation")
    home.run(finding["mend"], timeout=300)
    until(lambda: not list_findings(home, "gateway.isolation"), 60, "the rule is back")

    # Another program's filtering does not make a pruned bridge depend on it.
    home.run("docker rm -f web other && docker network rm docker_gwbridge")
    home.run("sysctl -w net.bridge.bridge-nf-call-{ip,ip6}tables=1")
    start(home, "next")
    assert read_icc(home) == "true"

    home.run("docker rm -f next")
    assert f"nftables table {_TABLE.replace(' ', '/')}" in home.run("weave reset --dry-run")
    home.run("weave reset", timeout=120)
    assert "docker_gwbridge" not in home.run("docker network ls")
    assert "weave" not in home.run("nft list tables")


@covers("gateway.guests")
def test_an_upgrade_opens_nothing_and_names_the_bridge(home):
    install_release(home, _OLD_RELEASE)
    home.run(f"{OTHER} launch", timeout=400)
    start_pair(home, OTHER)
    assert not guests_connect(home)

    output = home.run("weave relaunch 2>&1", timeout=400)
    assert "the firewall cuts off the guests on br0" in output
    start(home, "next")
    assert not guests_connect(home)
    assert "weave" not in home.run("nft list tables")
    (finding,) = list_findings(home, "gateway.guests")
    assert finding["verdict"] == "note"
    assert finding["mend"] in output
    home.run(finding["mend"])
    assert guests_connect(home)
    assert not list_findings(home, "gateway.guests")
    assert list_open_paths(home, "web", "other") == []


def test_a_later_swarm_gets_dockers_isolation(home):
    home.run("weave launch", timeout=300)
    start(home, "web")
    home.run("docker swarm init --advertise-addr $HOST1")
    until(lambda: "ingress-sbox" in home.run("docker network inspect docker_gwbridge"), 60, "the swarm runs")
    (finding,) = list_findings(home, "gateway.settings")
    assert (finding["verdict"], "enable_icc=false" in finding["seen"]) == ("note", True)
    assert "--opt=com.docker.network.bridge.enable_icc=false" in finding["mend"]
    home.run("docker rm -f web")
    assert "nothing isolates its containers" in home.run("weave reset --force 2>&1", timeout=120)
    assert list_findings(home, "gateway.settings")


@on_engines("20.10", "28.5")
@pytest.mark.refrains("move `docker_gwbridge`")
def test_the_bridge_avoids_the_subnets_of_the_mesh(home):
    def read_subnet():
        return home.run("docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' docker_gwbridge")

    home.run("weave launch && weave network create --subnet 172.18.0.0/16 proxy", timeout=300)
    start(home, "web")
    assert read_subnet() == "172.19.0.0/16"
    assert '"Gateway": "172.19.0.1"' in home.run("docker network inspect docker_gwbridge")
    start(home, "traefik", "--net=proxy")
    wait_for_ping(home, "traefik", "$HOST1")

    # An existing bridge keeps its subnet until a container needs that.
    home.run("docker rm -f web traefik && weave network create --subnet 172.19.5.0/24 late")
    home.run("docker run --rm --net=weave busybox true")
    assert read_subnet() == "172.19.0.0/16"
    start(home, "late", "--net=late")
    assert read_subnet() == "172.20.0.0/16"
    wait_for_ping(home, "late", "$HOST1")
