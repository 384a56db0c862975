"""Containers stay connected while firewalld starts, reloads and restarts."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.lab.checks import wait_for_ping
from tests.lab.firewalls import firewalls_on, start_firewalld, stop_firewalld
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines

#: Seconds allowed for recovery after a reload. The router also checks its rules every 20 s.
_RECOVERY_S: float = 6


@pytest.fixture
def firewalled(host: LabHost) -> Iterator[LabHost]:
    """A host that has firewalld, which does not run yet."""
    with firewalls_on(host):
        yield host


def run_containers(host: LabHost) -> None:
    """Run containers `one` and `two` on the automatic network and on the isolated network `shop`."""
    host.run("docker network create --driver weave shop")
    for name in ("one", "two"):
        host.run(f"docker run -d --init --net=weave --name {name} busybox sleep 1d")
        host.run(f"docker network connect shop {name}")


def check_connectivity(host: LabHost) -> None:
    for network in ("weave", "shop"):
        where = f"{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}"
        wait_for_ping(host, "one", host.run(f"docker inspect -f '{where}' two"), timeout=_RECOVERY_S)


def find_zones(host: LabHost) -> str:
    return host.run("cd /etc/firewalld/zones && grep -l weave *.xml || true")


@on_engines("28.5", night=("20.10",))
def test_containers_reach_each_other(firewalled: LabHost) -> None:
    host = firewalled
    start_firewalld(host)
    host.restart_engine()  # Docker looks for firewalld when it starts
    host.run("weave launch", timeout=120)
    run_containers(host)
    check_connectivity(host)
    host.run("firewall-cmd --reload")
    check_connectivity(host)
    host.run("firewall-cmd --complete-reload")
    check_connectivity(host)
    stop_firewalld(host)
    start_firewalld(host)
    check_connectivity(host)
    zones = find_zones(host)
    assert zones == "docker.xml"
    assert "from firewalld's zone docker" in host.run("weave reset --force --dry-run")
    host.run("weave reset --force")
    assert find_zones(host) == ""
    assert "weave" not in host.run("firewall-cmd --get-active-zones")


def test_firewalld_starts_later_than_the_router(firewalled: LabHost) -> None:
    host = firewalled
    host.run("weave launch", timeout=120)
    run_containers(host)
    start_firewalld(host)
    check_connectivity(host)
    assert find_zones(host) == "trusted.xml"
    host.run("weave reset --force")
    assert host.run("ls /etc/firewalld/zones") == ""
