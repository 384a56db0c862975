"""Docker moves a container's interface in and out in the ordinary way, and counts its traffic."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import until, wait_for_ping
from weave_cli.base.settings import is_older


def pairs(host: LabHost) -> list[str]:
    """Devices on the host that belong to endpoints of the plugin."""
    return [line.split()[0] for line in host.run("ip -br link").splitlines() if line.startswith("vethw")]


def traffic(host: LabHost, container: str) -> str:
    """The container's network I/O according to `docker stats`."""
    return host.run(f"docker stats --no-stream --format '{{{{.NetIO}}}}' {container}")


def test_a_disconnected_container_keeps_its_statistics_and_connects_again(launched_host: LabHost) -> None:
    host = launched_host
    host.run("docker run -d --init --name db --net=weave busybox sleep 1d")
    host.run("docker run -d --init --name app busybox sleep 1d")
    gateway = host.run("docker inspect -f '{{.NetworkSettings.Networks.bridge.Gateway}}' app")
    host.run(f"docker exec app ping -c1 {gateway}")
    for _ in range(2):
        host.run("docker network connect weave app")
        wait_for_ping(host, "app", "db")
        host.run("docker network disconnect weave app")
        assert "ethwe" not in host.run("docker exec app ip -o link")
        until(lambda: len(pairs(host)) == 1, 30, "only db's pair is left on the host")
        assert not traffic(host, "app").startswith("0B")
    host.run("docker rm -f db")
    until(lambda: not pairs(host), 30, "no pair is left on the host")


@on_engines("28.5")
def test_an_endpoint_without_ipv6_does_not_block_the_next_container(launched_host: LabHost) -> None:
    """Docker's own IPAM driver assigns the addresses. Docker 29 takes one back that a sysctl has removed."""
    host = launched_host
    off = "driver-opt=com.docker.network.endpoint.sysctls=net.ipv6.conf.IFNAME.disable_ipv6=1"
    # Docker 28.5 would fail to announce the removed address.
    silent = "-o com.docker.network.advertise_addr_nmsgs=0"
    host.run(f"docker network create -d weave {silent} --ipv6 --subnet fd00:6::/64 dual")
    host.run(f"docker run -d --init --name without --net name=dual,{off} busybox sleep 1d")
    assert "inet6" not in host.run("docker exec without ip address show ethwe0")
    expected = "fd00:6::3" if is_older(host.engine.version, "29.0") else "fd00:6::2"
    assert f"{expected}/64" in host.run("docker run --rm --net dual busybox ip address show ethwe0")
    host.run("docker rm -f without && docker network rm dual")
