"""Docker's own containers on weave's bridge (`dockerd --bridge=weave`), as scripts from 2015 on have them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.lab.asking import at_once, meets
from tests.lab.checks import until
from tests.lab.hosts import LabHost

Two = tuple[LabHost, LabHost]


def make_bridge(host: LabHost) -> None:
    """What the scripts do before Docker starts."""
    host.run(f"weave create-bridge && ip addr add dev weave 10.2.0.{host.number}/16")


@pytest.fixture
def bridged(two_hosts: Two) -> Iterator[Two]:
    """Their engines put all containers on the bridge, also after a reboot."""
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


def exchanges(host: LabHost, address: str) -> bool:
    """Whether packets that fill the network's MTU, and larger ones, are answered."""
    return all(
        host.sh(f"docker exec one ping -c1 -W1 -q -s {size} {address}").status == 0
        for size in (56, 1422, 1460, 4000)
    )


def test_large_packets_travel_between_hosts(bridged: Two) -> None:
    one, two = bridged
    launch = "weave launch"
    one.run(launch, timeout=120)
    two.run(f"{launch} $HOST1", timeout=120)
    meets(one, 1)
    at_once(
        lambda: one.run("docker run -d --init --restart=always --name one busybox sleep 1d"),
        lambda: two.run("docker run -d --init --name two busybox sleep 1d"),
    )
    until(lambda: "mtu 1450" in one.run("docker exec one ip link show eth0"), 10, "the proxy lowers the MTU")
    address = two.run("docker inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' two")
    until(lambda: exchanges(one, address), 10, "large packets are answered")
    assert "sends packets" not in one.sh("weave doctor").stdout

    one.power_off()
    one.boot()
    until(lambda: exchanges(one, address), 60, "large packets are answered after a reboot")
