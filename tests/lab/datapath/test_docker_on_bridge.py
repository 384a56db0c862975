"""Docker's containers on the weave bridge (`dockerd --bridge=weave`), as in older setup scripts."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, wait_for_connections

TwoHosts = tuple[LabHost, LabHost]


def make_bridge(host: LabHost) -> None:
    """Create the bridge, as setup scripts do before Docker starts."""
    host.run(f"weave create-bridge && ip addr add dev weave 10.2.0.{host.number}/16")


@pytest.fixture
def bridged(two_hosts: TwoHosts) -> Iterator[TwoHosts]:
    """Two hosts whose engines put all containers on the bridge, also after a reboot."""
    for host in two_hosts:
        host.stop_engine()
        host.at_boot = make_bridge
        make_bridge(host)
        options = f'{{"bridge": "weave", "fixed-cidr": "10.2.{host.number}.0/24"}}'
        host.run(f"echo '{options}' >/etc/docker/daemon.json")
        host.start_engine()
    yield two_hosts
    for host in two_hosts:
        host.replace()  # Docker remembers the bridge, and would make its rules again after a crash


def pings_all_sizes(host: LabHost, address: str) -> bool:
    """Whether pings up to and beyond the network's MTU succeed."""
    return all(
        host.sh(f"docker exec one ping -c1 -W1 -q -s {size} {address}").status == 0
        for size in (56, 1422, 1460, 4000)
    )


@pytest.mark.night
def test_large_packets_travel_between_hosts(bridged: TwoHosts) -> None:
    host1, host2 = bridged
    launch = "weave launch"
    host1.run(launch, timeout=120)
    host2.run(f"{launch} $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    at_once(
        lambda: host1.run("docker run -d --init --restart=always --name one busybox sleep 1d"),
        lambda: host2.run("docker run -d --init --name two busybox sleep 1d"),
    )
    until(
        lambda: "mtu 1450" in host1.run("docker exec one ip link show eth0"), 10, "the plugin lowers the MTU"
    )
    address = host2.run("docker inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' two")
    until(lambda: pings_all_sizes(host1, address), 10, "large packets are answered")
    assert "but its network allows" not in host1.sh("weave doctor").stdout

    host1.power_off()
    host1.boot()
    until(lambda: pings_all_sizes(host1, address), 60, "large packets are answered after a reboot")
