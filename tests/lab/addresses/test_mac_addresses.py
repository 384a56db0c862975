"""A MAC address stays with its container, and does not pass to the next user of the IP address."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import address, launch_joined, list_problems, start, wait_for_connections
from tests.lab.recreate import RECREATE


def read_mac(host: LabHost, container: str) -> str:
    return host.run(f"docker exec {container} cat /sys/class/net/ethwe0/address").strip()


def test_recreated_container_shares_its_mac_address_with_no_other(
    launched_pair: tuple[LabHost, LabHost],
) -> None:
    host1, host2 = launched_pair
    old = start(host1, "web")
    start(host2, "client")
    mac = read_mac(host1, "web")
    host1.run("docker restart web")
    assert (address(host1, "web"), read_mac(host1, "web")) == (old, mac)

    host1.run(f"{RECREATE} web")
    assert read_mac(host1, "web") == mac
    host1.run("docker rm -f web")
    new = start(host1, "site", f"--net=weave --mac-address {mac}")
    assert new != old
    for host in launched_pair:
        start(host, "next", f"--net=weave --ip {old}")
        assert read_mac(host, "next") != mac
        wait_for_ping(host2, "client", old)
        wait_for_ping(host2, "client", new)
        host.run("docker rm -f next")
    assert list_problems(host1) == []

    start(host1, "near", f"--net=weave --mac-address {mac}")
    start(host2, "far", f"--net=weave --mac-address {mac}")
    (problem,) = list_problems(host1)
    assert f"the MAC address {mac} is used by container near, container site, a container on host2" in problem


@pytest.mark.night
def test_neighbours_have_the_right_mac_addresses_after_a_reboot(
    lab: Lab, two_hosts: tuple[LabHost, LabHost]
) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    options = {"any": "--restart always", "fixed": "--restart always --ip 10.32.9.1", "job": "--ip 10.32.9.2"}
    start(host2, "client")
    for name, extra in options.items():
        wait_for_ping(host2, "client", start(host1, name, f"--net=weave {extra}"))
    before = [read_mac(host1, name) for name in ("any", "fixed")]
    host1.run("docker rm -f job")
    host1.power_off()
    lab.partition([host1], [host2])
    host1.boot()
    assert until(lambda: [read_mac(host1, name) for name in ("any", "fixed")], 90, "they run") == before

    # The first announcement of a new container is lost. The client sends nothing that would correct that.
    start(host1, "job", f"--net=weave {options['job']}")
    lab.unblock()
    host1.run("weave connect $HOST2")
    wait_for_connections(host1, 1)
    mac = read_mac(host1, "job")
    until(lambda: mac in host2.run("docker exec client cat /proc/net/arp"), 30, "the client knows it")
