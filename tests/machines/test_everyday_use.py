"""What people do with the network day by day, on every machine of the matrix."""

from __future__ import annotations

import json
import re
import shlex
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from time import monotonic
from typing import Final

import pytest

from tests.lab import demo
from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.machines.machine import Machine
from tests.machines.matrix import ROWS, Firewall

#: A launch takes a second elsewhere.
_LAUNCH_S: Final = 600.0
_SOON_S: Final = 300.0
#: Either of the two.
Host = Machine | LabHost

#: What doctor finds wrong with a firewall as it is after its installation.
_FOUND: Final[Mapping[Firewall, set[str]]] = {
    "none": set(),
    "legacy": set(),
    "firewalld": {"firewall.policy"},
    "ufw": {"firewall.policy"},
    "nftables": {"firewall.policy", "firewall.bridge", "firewall.dns"},
}
_REMAINS: Final = (
    "ls /sys/class/net | grep -E '^(weave|vethwe|wv)'; iptables-save | grep -i weave;"
    " docker ps -a --format '{{.Names}}' | grep weave; docker network ls -q --filter driver=weavemesh;"
    " ls -d /etc/systemd/system/weave-* /var/lib/weave-service /run/docker/plugins/weave* 2>/dev/null;"
    " grep -l weave /etc/firewalld/zones/*.xml 2>/dev/null"
)


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("row", ROWS, ids=str)
def test_everyday_use(machine: Machine, peer: LabHost) -> None:
    hosts: Mapping[str, Host] = {host.name: host for host in (machine, peer)}
    example = demo.example(machine.ip)
    with step("first launch"):
        assert example[0][0] == machine.name
        machine.run(example[0][1], timeout=_LAUNCH_S)
    with step("doctor on the firewall"):
        heed_doctor(machine)
    with step("the rest of README.md's example"):
        for name, command in example[1:]:
            if " ping " in command:  # an emulated machine may miss the resolver's timeout
                answers(hosts[name], command)
            else:
                hosts[name].run(command, timeout=_LAUNCH_S)
    with step("docker run"):
        for host, name in ((machine, "near"), (peer, "far")):
            names = f"--name {name} -h {name}.weave.local $(weave dns-args)"
            host.run(f"docker run -d --init --restart=always --net=weave {names} busybox sleep 1d")
        far = peer.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' far")
        meet(machine, peer, far)
    with step("docker restart"):
        machine.run("docker restart near")
        meet(machine, peer, far)
    with step("docker network connect, disconnect, stats"):
        machine.run(
            "docker run -d --init --name guest busybox sleep 1d && docker network connect weave guest"
        )
        answers(machine, f"docker exec guest ping -c1 -W5 -q {far}")
        machine.run("docker network disconnect weave guest")
        assert machine.run("docker exec guest ls /sys/class/net").split() == ["eth0", "lo"]
        received = machine.run("docker stats --no-stream --format '{{.Name}} {{.NetIO}}'")
        assert re.search("^near [1-9]", received, re.MULTILINE), received
        assert re.search("^guest [1-9]", received, re.MULTILINE), received
    with step("weave expose"):
        machine.run("weave expose")
        answers(machine, f"ping -c1 -W5 -q {far}")
    with step("weave install-service"):
        machine.run("weave install-service", timeout=_LAUNCH_S)
        meet(machine, peer, far)
    with step("reboot"):
        machine.reboot()
        meet(machine, peer, far)
        answers(machine, f"ping -c1 -W5 -q {far}")
    with step("doctor on everything"):
        until(lambda: is_well(machine), _SOON_S, "doctor finds nothing wrong", every=5)
    with step("weave reset"):
        machine.run("weave reset --force", timeout=_LAUNCH_S)
        assert machine.sh(_REMAINS).stdout == ""


@contextmanager
def step(name: str) -> Iterator[None]:
    """Print how long it took."""
    started = monotonic()
    try:
        yield
    finally:
        sys.stdout.write(f"{monotonic() - started:5.0f} s  {name}\n")
        sys.stdout.flush()


def heed_doctor(machine: Machine) -> None:
    """It finds what the firewall of this machine stops, and nothing else of it; its commands mend that."""
    found = {code: mend for code, mend in find_wrong(machine).items() if code.startswith("firewall.")}
    assert set(found) == _FOUND[machine.row.firewall]
    for mend in found.values():
        commands, _, remark = mend.partition(" (")
        machine.run(commands)
        if "/etc/nftables.conf" in remark:
            kept = (" ".join(shlex.split(command)[1:]) for command in commands.split("; "))
            machine.run("cat >>/etc/nftables.conf", stdin="\n".join(kept) + "\n")


def find_wrong(machine: Machine) -> Mapping[str, str]:
    """Codes of doctor's findings that are neither well nor notes, with what mends them."""
    findings = json.loads(machine.sh("weave doctor -o json").stdout)["data"]["findings"]
    return {one["code"]: one["mend"] for one in findings if one["verdict"] not in ("ok", "note")}


def is_well(machine: Machine) -> bool:
    """What doctor finds wrong is told if it stays.

    But for the clock: that of an emulated machine counts instructions, and falls behind on a busy one.
    """
    wrong = {code: mend for code, mend in find_wrong(machine).items() if code != "clocks.skew"}
    assert not wrong
    return True


def meet(machine: Machine, peer: LabHost, far: str) -> None:
    """`near` on the machine and `far` on the peer reach each other."""
    for target in (far, "far.weave.local"):
        answers(machine, f"docker exec near ping -c1 -W5 -q {target}")
    answers(peer, "docker exec far ping -c1 -W5 -q near.weave.local")


def answers(host: Host, ping: str) -> None:
    """Also after a while: routes and names may just be on their way."""
    until(lambda: host.sh(ping).status == 0, _SOON_S, f"{host.name}: {ping}")
