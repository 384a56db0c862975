"""Containers created through the proxy: warnings when it stops, and their DNS names."""

from __future__ import annotations

import pytest

from tests.lab.checks import resolves, until
from tests.lab.hosts import LabHost

_PROXY = "docker -H unix:///var/run/weave/weave.sock"


def test_stopping_the_proxy_lists_dependent_containers(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    host.run(f"{_PROXY} run -d --init --name web busybox sleep 1d")
    assert "containers.proxy" not in host.sh("weave -o json doctor").stdout
    assert "These containers need the proxy to start: web." in host.sh("weave stop-proxy").stderr
    assert "containers.proxy" in host.sh("weave -o json doctor").stdout
    reset = host.sh("weave reset")
    assert reset.status == 0 and "These containers need the proxy to start: web." in reset.stderr, reset

    host.run("docker restart -t0 web")
    seen = host.sh("weave doctor")
    assert seen.status == 11 and "have not started yet: web" in seen.stdout, seen
    host.run("weave launch-router && weave launch-proxy", timeout=120)
    until(lambda: host.run("docker exec web pidof sleep"), 30, "the program runs")
    assert "10.32." in host.run("docker exec web ip -4 -o addr show ethwe")


@pytest.mark.smoke
def test_names_are_the_same_through_the_proxy_and_the_plugin(launched_host: LabHost) -> None:
    host = launched_host
    host.run(f"{_PROXY} run -d --init --name db -h db busybox sleep 1d")
    host.run("docker run -d --init --name db2 -h db2 --net=weave $(weave dns-args) busybox sleep 1d")
    until(lambda: host.run("weave dns-lookup db") and host.run("weave dns-lookup db2"), 30, "both have names")
    assert resolves(host, "db", "db2") == host.run("weave dns-lookup db2")
    assert resolves(host, "db2", "db") == host.run("weave dns-lookup db")

    host.run("docker rename db old")
    until(lambda: host.run("weave dns-lookup old"), 30, "the new name is known")
    until(lambda: not host.run("weave dns-lookup db"), 30, "the old one is not")
    host.run("docker restart weave")
    until(lambda: host.run("weave dns-lookup old"), 30, "the router has the name again")

    host.run("docker network create other")
    result = host.sh(f"{_PROXY} run -d --init --name apart --net=other busybox sleep 1d")
    assert result.status == 0 and "does not attach it to the weave network" in result.stderr, result
