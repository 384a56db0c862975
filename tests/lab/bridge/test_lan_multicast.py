"""A container on a macvlan network keeps its multicast and broadcasts there when it joins a weave network."""

from pathlib import Path

import pytest

from tests.lab.bridge.multicast_hosts import find_network, inside, start
from tests.lab.dns.probes import list_findings
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until

_DATAGRAMS = f"python -I {Path(__file__).with_name('datagrams.py')}"
_CREATE_LAN = (
    "docker network create -d macvlan -o parent=eth0 --subnet 198.51.100.0/24 --gateway 198.51.100.1 lan"
)


def apply_fix(host, container):
    (finding,) = list_findings(host, "containers.multicast")
    assert (finding["verdict"], finding["mend"]) == ("note", f"docker restart {container}")
    host.run(finding["mend"])
    assert not list_findings(host, "containers.multicast")


@pytest.mark.night
def test_fallback_route_yields_to_the_lan(launched_host):
    host = launched_host
    host.run(f"{_CREATE_LAN} && weave network create shop")
    host.run("weave network create --opt works.weave.multicast=true cluster")
    start(host, "device", "lan")
    start(host, "assistant", "shop", "lan")
    assert find_network(host, "assistant") == "lan"
    answering = host.run(f"{inside(host, 'device')} {_DATAGRAMS} answer >/dev/null 2>&1 & echo $!")
    try:
        for address in ("255.255.255.255", "239.1.2.3"):
            assert host.run(f"{inside(host, 'assistant')} {_DATAGRAMS} ask {address}") == "heard"
    finally:
        host.run(f"kill {answering}")

    host.run("docker network connect shop device")
    assert find_network(host, "device") == "lan"
    host.run("docker network connect cluster device")
    assert find_network(host, "device") == "cluster"

    start(host, "late", "shop")
    assert find_network(host, "late") == "shop"
    host.run("docker network connect lan late")
    apply_fix(host, "late")
    assert find_network(host, "late") == "lan"


@pytest.mark.night
def test_lan_keeps_its_multicast_when_docker_restarts(host):
    """As a service, the plugin is called before Docker serves its API."""
    joined = {"assistant": ("shop", "lan"), "neighbour": ("shop",), "unrelated": ("blog",)}
    try:
        boot_with_systemd(host)
        host.run("weave launch && weave install-service", timeout=300)
        host.run(f"{_CREATE_LAN} && weave network create shop && weave network create blog")
        for name, networks in joined.items():
            start(host, name, *networks)
            host.run(f"docker update --restart=always {name}")
        host.run("systemctl stop docker && systemctl restart weave-plugin docker", timeout=300)
        until(lambda: len(host.run("docker ps -q").split()) >= len(joined), 120, "the containers run")
        assert [find_network(host, name) for name in joined] == ["lan", "", "blog"]
        apply_fix(host, "neighbour")
        assert find_network(host, "neighbour") == "shop"
    finally:
        host.replace()


@pytest.mark.night
def test_lan_keeps_its_multicast_after_a_reboot(host):
    host.run(f"weave launch && weave network create shop && {_CREATE_LAN}", timeout=300)
    host.run("docker run -d --init --restart=always --name assistant --net=lan --net=shop busybox sleep 1d")
    host.power_off()
    host.boot()
    until(lambda: host.run("docker exec assistant echo up"), 180, "the container runs")
    assert find_network(host, "assistant") == "lan"
