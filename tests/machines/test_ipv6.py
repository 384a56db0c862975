"""IPv6 behind the firewalls of virtual machines, and kernels without IPv6."""

from __future__ import annotations

from typing import Final

import pytest

from tests.advice import accepted, fill_in
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.machines.checks import find_problems, wait_for_ping
from tests.machines.machine import Machine
from tests.machines.matrix import DEBIAN_12, Row
from tests.short_run import mark_others_full

_FIREWALLS: Final = (
    Row(userland=DEBIAN_12, kernel="bookworm", firewall="firewalld"),
    Row(userland=DEBIAN_12, kernel="bullseye", firewall="ufw"),
)


def check_connectivity(machine: Machine, peer: LabHost, option: str) -> None:
    for host, name in ((machine, "near"), (peer, "far")):
        host.run(f"docker run -d --init --net=weave --name {name} $(weave dns-args) busybox sleep 1d")
    until(lambda: "established vxlan" in peer.run("weave status connections"), 300, "VXLAN carries frames")
    wait_for_ping(peer, f"docker exec far ping {option} -c1 -W5 -s 3000 -q near")
    wait_for_ping(machine, f"docker exec near ping {option} -c1 -W5 -s 3000 -q far")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("row", mark_others_full(_FIREWALLS, _FIREWALLS[0]), ids=str)
def test_doctor_opens_the_firewall_for_ipv6(lab: Lab, machine: Machine, peer: LabHost) -> None:
    lab.set_families(peer, 6)
    machine.run(
        f"ip -4 address flush dev eth0; ip address add $HOST1_IPV6/64 dev eth0 nodad;"
        f" ip route add default via {lab.switch.address6(254)}"
    )
    has_filter = machine.row.firewall == "firewalld"
    assert ("reverse path filter" in machine.run("weave launch --ipv6 2>&1")) == has_filter
    fixes = {code: fix for code, fix in find_problems(machine).items() if code.startswith("firewall.")}
    assert set(fixes) == {"firewall.policy", *(["firewall.bridge"] * has_filter)}
    for fix in fixes.values():
        command = fill_in(fix, lab.switch.address6(peer.number))
        machine.run(accepted(command))
    peer.run("weave launch --ipv6 $HOST1_IPV6", timeout=300)
    check_connectivity(machine, peer, "-6")


@pytest.mark.timeout(3600)
def test_a_kernel_without_ipv6_joins_an_ipv6_mesh(lab: Lab, peer: LabHost) -> None:
    row = Row(userland=DEBIAN_12, kernel="bookworm", firewall="none")
    lab.set_families(peer, 4, 6)
    lab.set_families(third := lab.host(3), 6)
    peer.run("weave launch --ipv6", timeout=300)
    third.run("weave launch --ipv6 $HOST2_IPV6", timeout=300)
    with Machine(row, lab, boot_options=("ipv6.disable=1",)) as machine:
        assert_refused(machine.sh("weave launch --ipv6"), "the kernel of this host has no IPv6")
        machine.run("weave launch $HOST2")
        until(lambda: machine.run("cat /sys/class/net/weave/mtu") == "1430", 300, "the MTU matches the peers")
        check_connectivity(machine, peer, "-4")
        assert "WARN" not in machine.run("docker logs weave 2>&1")
