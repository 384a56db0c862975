"""Containers get the same IP and MAC addresses again after a detach, a restart or a power cut."""

from __future__ import annotations

from functools import partial

import pytest

from tests.lab.addresses.ipam_calls import call_ipam
from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import address, at_once, launch_joined, report, start

_PROXIED = "docker -H unix:///var/run/weave/weave.sock"


def test_explicitly_released_address_is_allocated_again(launched_host: LabHost) -> None:
    host = launched_host
    host.run("docker run -d --init --name c1 busybox sleep 1d")
    subnet = "net:10.32.80.0/24"
    for _ in range(2):
        assert host.run(f"weave attach {subnet} c1") == "10.32.80.1"
        host.run(f"weave detach {subnet} c1")
        assert host.run(f"weave expose {subnet}") == "10.32.80.1"
        host.run(f"weave hide {subnet}")
    api = "curl -sSf --unix-socket /run/weave/router.sock"
    for path in ("script", "script/10.32.80.1", "script"):
        assert host.run(f"{api} -X POST localhost/ip/script/10.32.80.0/24") == "10.32.80.1/24"
        host.run(f"{api} -X DELETE localhost/ip/{path}")

    # What Docker releases is allocated last.
    first = start(host, "first")
    host.run("docker rm -f first")
    until(lambda: report(host).get("IPAM", {}).get("ActiveIPs") == 0, 20, "the address is released")
    assert start(host, "second") != first


def test_container_keeps_its_address_when_the_router_is_slow(launched_host: LabHost) -> None:
    host = launched_host
    before = start(host, "web")
    host.run("docker stop -t0 web && docker pause weave")
    host.run("(sleep 4; docker unpause weave) & docker start web; wait")
    assert address(host, "web") == before


def test_requests_that_name_the_container_get_its_last_addresses(host: LabHost) -> None:
    """Debian has no Docker 29, so this sends its requests: IPv4 first, then IPv6, both with the name."""
    launch_joined([host], "--ipv6")
    subnet, subnet6 = host.run(
        "docker network inspect -f '{{range .IPAM.Config}}{{.Subnet}} {{end}}' weave"
    ).split()

    def request(name: str) -> tuple[str, str]:
        options = {"com.docker.network.endpoint.name": name}
        ipv4 = call_ipam(host, "RequestAddress", subnet, Address="", Options=options)
        ipv6 = call_ipam(host, "RequestAddress", subnet6, Address="", Options=options)
        call_ipam(host, "ReleaseAddress", subnet, Address=ipv4)
        return ipv4, ipv6

    names = ["web", "web1", "web2", "db", "db.1", "db-1"]
    last = {name: start(host, name) for name in names}
    host.run(f"docker stop -t0 {' '.join(names)}")
    first = dict(zip(names, at_once(*(partial(request, name) for name in names)), strict=True))
    assert {name: ipv4 for name, (ipv4, _) in first.items()} == last
    assert len({ipv6 for _, ipv6 in first.values()}) == len(names)

    host.run("docker rename web old && docker create --name web --net=weave busybox")
    assert request("old") == first["web"]
    assert request("web")[0] not in last.values()

    # Docker does not answer while it starts containers after a reboot.
    host.kill_engine()
    assert at_once(partial(request, "old"), partial(request, "db")) == [first["web"], first["db"]]
    host.start_engine()


def test_attached_containers_keep_their_mac_addresses(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --ipv6", timeout=120)
    host2.run("weave launch --ipv6 --wait $HOST1", timeout=120)
    host1.run(f"{_PROXIED} run -d --init --restart=always --name proxied busybox sleep 1d")
    host1.run("docker run -d --init --restart=always --name attached busybox sleep 1d")
    host1.run("weave attach 10.32.9.1/12 attached")
    host2.run("docker run -d --init --net=weave --name client busybox sleep 1d")

    def read_interface(container: str) -> list[str]:
        """The MAC address, then the IPv4 and IPv6 addresses."""
        script = "cat /sys/class/net/ethwe/address; ip -o addr show ethwe scope global"
        lines = host1.run(f"docker exec {container} sh -c '{script}'").splitlines()
        assert lines, f"{container} has no weave interface yet"
        mac, *rows = lines
        return [mac, *(row.split()[3].partition("/")[0] for row in rows)]

    before = {container: read_interface(container) for container in ("proxied", "attached")}
    _, ipv4, ipv6 = before["proxied"]
    wait_for_ping(host2, "client", ipv4)
    wait_for_ping(host2, "client", ipv6)
    host1.power_off()
    host1.boot()
    until(lambda: len(read_interface("proxied")) == 3, 90, "the proxy has attached the container")
    until(lambda: host1.run("weave attach 10.32.9.1/12 attached"), 60, "the other container is attached")
    assert {container: read_interface(container) for container in before} == before
    wait_for_ping(host2, "client", ipv4, timeout=60)
    wait_for_ping(host2, "client", ipv6)

    # The interface keeps its MAC address when its first IP address moves to another container.
    host1.run("weave attach 10.32.9.2/12 attached && weave detach 10.32.9.1/12 attached")
    host1.run("docker run -d --init --name next busybox sleep 1d && weave attach 10.32.9.1/12 next")
    assert read_interface("next")[0] != read_interface("attached")[0]
    wait_for_ping(host2, "client", "10.32.9.1")
    wait_for_ping(host2, "client", "10.32.9.2")


@pytest.mark.night
def test_address_from_before_a_power_failure_is_kept_but_not_in_use(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    last = start(host, "web")
    host.power_off()
    host.boot()
    until(lambda: host.run("weave status"), 90, "the router is ready")
    host.run("docker run -d --init --name other busybox sleep 1d")
    until(lambda: host.run(f"weave attach {last}/12 other"), 90, "another container may ask for the address")
