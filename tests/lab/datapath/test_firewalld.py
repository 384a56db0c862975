"""Containers stay connected while firewalld starts, reloads and restarts."""

import pytest

from tests.lab.helpers.checks import wait_for_ping
from tests.lab.helpers.firewalls import firewalls_on, start_firewalld, stop_firewalld

_TRUSTED = "/etc/firewalld/zones/trusted.xml"
_OPERATORS_ZONE = """<zone target="ACCEPT">
    <!-- since Weave Net -->
    <interface name="weave"/>
</zone>
"""


def launch_with_containers(host):
    """Run containers `one` and `two` on the automatic network and on the isolated network `shop`."""
    host.set_bridge_filter(True)  # otherwise firewalld does not see their traffic
    host.run("weave launch", timeout=120)
    host.run("docker network create --driver weave shop")
    for name in ("one", "two"):
        host.run(f"docker run -d --init --net=weave --name {name} busybox sleep 1d")
        host.run(f"docker network connect shop {name}")


def check_connectivity(host):
    for network in ("weave", "shop"):
        where = f"{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}"
        wait_for_ping(host, "one", host.run(f"docker inspect -f '{where}' two"))


def find_zones(host):
    return host.run("cd /etc/firewalld/zones && grep -l weave *.xml || true")


def check_start_after_the_router(host):
    host.run(f"cat >{_TRUSTED}", stdin=_OPERATORS_ZONE)
    launch_with_containers(host)
    start_firewalld(host)
    check_connectivity(host)
    assert find_zones(host) == "trusted.xml"
    host.run("docker rm -f one two && docker network rm shop && weave reset")
    assert host.run(f"cat {_TRUSTED}") == _OPERATORS_ZONE.strip()
    assert host.run("firewall-cmd --zone=trusted --list-interfaces") == "weave"
    host.run(f"rm {_TRUSTED} && firewall-cmd --zone=trusted --remove-interface=weave")


def check_reloads_with_dockers_zone(host):
    host.restart_engine()  # Docker looks for firewalld when it starts
    launch_with_containers(host)
    check_connectivity(host)
    for option in ("--reload", "--complete-reload"):
        host.run(f"firewall-cmd {option}")
        check_connectivity(host)
    stop_firewalld(host)
    start_firewalld(host)
    check_connectivity(host)
    assert find_zones(host) == "docker.xml"
    assert "from firewalld's zone docker" in host.run("weave reset --force --dry-run")
    host.run("weave reset --force")
    assert find_zones(host) == ""
    assert "weave" not in host.run("firewall-cmd --get-active-zones")


def test_containers_reach_each_other(host):
    with firewalls_on(host, with_nft=False):
        start_firewalld(host)
        check_reloads_with_dockers_zone(host)


@pytest.mark.night
def test_firewalld_is_first_started_after_the_router(host):
    with firewalls_on(host, with_nft=False):
        check_start_after_the_router(host)
        check_reloads_with_dockers_zone(host)
