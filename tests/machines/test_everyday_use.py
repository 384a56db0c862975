"""Everyday use of the network, on every machine of the matrix."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Final

import pytest

from tests.advice import fill_in
from tests.lab import demo
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, Host, find_problems, wait_for_ping
from tests.machines.machine import Machine
from tests.machines.matrix import DEBIAN_12, ROWS, WITHOUT_DOCKER_ZONE, Firewall, Row
from tests.machines.steps import is_healthy, step
from tests.short_run import mark_others_full

#: No other test has this firewall.
_SHORT_ROW: Final = Row(userland=DEBIAN_12, kernel="bullseye", firewall="nftables")
#: A launch takes a second elsewhere.
_LAUNCH_S: Final = 600.0

#: The problems that doctor reports for each firewall's default configuration.
_EXPECTED_PROBLEMS: Final[Mapping[Firewall, set[str]]] = {
    "none": set(),
    "legacy": set(),
    "firewalld": {"firewall.policy"},
    "ufw": {"firewall.policy"},
    "nftables": {"firewall.policy", "firewall.bridge", "firewall.dns"},
}
_LIST_LEFTOVERS: Final = (
    "ls /sys/class/net | grep -E '^(weave|vethwe|wv)'; iptables-save | grep -i weave;"
    " docker ps -a --format '{{.Names}}' | grep weave; docker network ls -q --filter driver=weavemesh;"
    " ls -d /etc/systemd/system/weave-* /var/lib/weave-service /run/docker/plugins/weave* 2>/dev/null;"
    " grep -l weave /etc/firewalld/zones/*.xml 2>/dev/null"
)


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("row", mark_others_full(ROWS, _SHORT_ROW), ids=str)
def test_everyday_use(machine: Machine, peer: LabHost) -> None:
    hosts: Mapping[str, Host] = {host.name: host for host in (machine, peer)}
    example = demo.example(machine.ip)
    with step("first launch"):
        assert example[0][0] == machine.name
        machine.run(example[0][1], timeout=_LAUNCH_S)
    with step("doctor on the firewall"):
        apply_doctor_fixes(machine, peer)
    with step("the rest of README.md's example"):
        for name, command in example[1:]:
            if " ping " in command:  # an emulated machine may miss the resolver's timeout
                wait_for_ping(hosts[name], command)
            else:
                hosts[name].run(command, timeout=_LAUNCH_S)
    with step("docker run"):
        for host, name in ((machine, "near"), (peer, "far")):
            names = f"--name {name} -h {name}.weave.local $(weave dns-args)"
            host.run(f"docker run -d --init --restart=always --net=weave {names} busybox sleep 1d")
        far = peer.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' far")
        check_connectivity(machine, peer, far)
    with step("docker restart"):
        machine.run("docker restart near")
        check_connectivity(machine, peer, far)
    with step("docker network connect, disconnect, stats"):
        machine.run(
            "docker run -d --init --name guest busybox sleep 1d && docker network connect weave guest"
        )
        wait_for_ping(machine, f"docker exec guest ping -c1 -W5 -q {far}")
        machine.run("docker network disconnect weave guest")
        assert machine.run("docker exec guest ls /sys/class/net").split() == ["eth0", "lo"]
        received = machine.run("docker stats --no-stream --format '{{.Name}} {{.NetIO}}'")
        assert re.search("^near [1-9]", received, re.MULTILINE), received
        assert re.search("^guest [1-9]", received, re.MULTILINE), received
    with step("weave expose"):
        machine.run("weave expose")
        wait_for_ping(machine, f"ping -c1 -W5 -q {far}")
    with step("weave install-service"):
        machine.run("weave install-service", timeout=_LAUNCH_S)
        check_connectivity(machine, peer, far)
    with step("reboot"):
        machine.reboot()
        check_connectivity(machine, peer, far)
        wait_for_ping(machine, f"ping -c1 -W5 -q {far}")
        log = machine.run("journalctl --boot --unit=weave-router --unit=weave-plugin")
        assert "launch --resume" not in log and "does not use IPv6" not in log, log
    with step("doctor on everything"):
        until(lambda: is_healthy(machine), SETTLE_S, "doctor finds nothing wrong", every=5)
    with step("weave reset"):
        machine.run("weave reset --force", timeout=_LAUNCH_S)
        assert machine.sh(_LIST_LEFTOVERS).stdout == ""


def apply_doctor_fixes(machine: Machine, peer: LabHost) -> None:
    """Check that doctor reports exactly the expected firewall problems, and run its fixes."""
    fixes = {code: fix for code, fix in find_problems(machine).items() if code.startswith("firewall.")}
    blocked_names = {"firewall.dns"} if machine.row == WITHOUT_DOCKER_ZONE else set()
    assert set(fixes) == _EXPECTED_PROBLEMS[machine.row.firewall] | blocked_names
    for fix in fixes.values():
        commands, _, remark = fill_in(fix, peer.ip).partition("  #")
        machine.run(commands)
        if "/etc/nftables.conf" in remark:
            kept = (" ".join(shlex.split(command)[1:]) for command in commands.split("; "))
            machine.run("cat >>/etc/nftables.conf", stdin="\n".join(kept) + "\n")


def check_connectivity(machine: Machine, peer: LabHost, far: str) -> None:
    """Check that `near` on the machine and `far` on the peer reach each other."""
    for target in (far, "far.weave.local"):
        wait_for_ping(machine, f"docker exec near ping -c1 -W5 -q {target}")
    wait_for_ping(peer, "docker exec far ping -c1 -W5 -q near.weave.local")
