"""An arm64 home server joins an amd64 host, as in README.md."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import pytest

from tests.lab import demo
from tests.lab.harness.hosts import Lab
from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, wait_for_ping
from tests.machines.machine import Machine
from tests.machines.matrix import ARM, DEBIAN_12, Row
from tests.machines.steps import is_healthy, step

_LAUNCH_S: Final = 1800.0
_SERVE_DOCKER: Final = (
    "systemd-run --socket-property=ListenStream=2375 /lib/systemd/systemd-socket-proxyd /run/docker.sock"
)
_READ_SCATTER_GATHER: Final = """
import array, fcntl, socket, struct
value = array.array("I", (0x18, 1))  # ETHTOOL_GSG
fcntl.ioctl(socket.socket(), 0x8946, struct.pack("16sP16x", b"weave-wg", value.buffer_info()[0]))
print(value[1])
"""


@pytest.fixture
def peer(lab: Lab) -> Iterator[Machine]:
    """host1. A lab host would have this machine's kernel, which may lack WireGuard."""
    userland = replace(DEBIAN_12, oldest_dependencies=True)
    with Machine(Row(userland=userland, kernel="bookworm", firewall="none"), lab, 1) as instance:
        yield instance


@pytest.fixture
def machine(lab: Lab) -> Iterator[Machine]:
    """host2."""
    with Machine(ARM, lab, 2) as instance:
        instance.run("docker import /var/cache/busybox.tar busybox")
        yield instance


@pytest.mark.timeout(4 * 3600)
def test_arm64_with_amd64(machine: Machine, peer: Machine) -> None:
    assert (machine.run("uname -m"), peer.run("uname -m")) == ("aarch64", "x86_64")
    with step("weave setup"):
        machine.run("weave setup", timeout=_LAUNCH_S)
    for check in (run_example, check_wireguard, check_proxy, check_doctor, check_client, check_services):
        with step(check.__name__):
            check(machine, peer)
    with step("weave reset"):
        machine.run("weave reset --force")
        assert machine.sh("(ls /sys/class/net; iptables-save) | grep -i weave").stdout == ""


def run_example(machine: Machine, peer: Machine) -> None:
    output = ""
    for name, command in demo.read_example("--encrypt", peer.ip):
        host = machine if name == machine.name else peer
        for token in re.findall(r"weave1_\w+", output):
            command = command.replace("weave1_...", token)
        output += host.run(command, timeout=_LAUNCH_S) + "\n"
    assert "1 packets received" in output


def check_wireguard(machine: Machine, peer: Machine) -> None:
    def uses_wireguard() -> bool:
        listings = (host.run("weave status connections") for host in (machine, peer))
        return all(re.search("established +encrypted +wireguard", listing) for listing in listings)

    until(uses_wireguard, SETTLE_S, "both hosts use WireGuard")
    for host in (machine, peer):
        assert host.run("python -", stdin=_READ_SCATTER_GATHER) == "0"


def check_proxy(machine: Machine, peer: Machine) -> None:
    """The wrapper must hold the command back until the container has its interface."""
    machine.run("weave config", timeout=_LAUNCH_S)  # a host that has joined starts its proxy only now
    command = "sh -c 'ip link show ethwe && exec sleep 1d'"
    machine.run(f"docker $(weave config) run -d --init --name bar busybox {command}")
    wait_for_ping(machine, "docker exec bar ping -c1 -W5 -s 4000 foo")
    wait_for_ping(peer, "docker exec foo ping -c1 -W5 bar")
    peer.run("docker exec foo sh -c 'head -c 2000000 /dev/urandom >/var/www/data; httpd -h /var/www'")
    received = machine.run("docker exec bar wget -qO- http://foo/data | md5sum")
    assert received == peer.run("docker exec foo cat /var/www/data | md5sum")


def check_doctor(machine: Machine, peer: Machine) -> None:
    until(lambda: is_healthy(machine) and is_healthy(peer), SETTLE_S, "doctor finds nothing wrong", every=5)


def check_client(machine: Machine, peer: Machine) -> None:
    """A client of another architecture uses the host's image, and does not replace it with its own."""
    machine.run(_SERVE_DOCKER)
    images = machine.run("docker images -q")
    weave = f"DOCKER_HOST=tcp://{machine.ip}:2375 weave"
    peer.run(f"{weave} setup")
    assert peer.run(f"{weave} expose") in machine.run("ip address show weave")
    assert machine.run("docker images -q") == images


def check_services(machine: Machine, peer: Machine) -> None:
    """The router also works in systemd's sandbox, where it can still ask Avahi."""
    machine.run(f"echo {peer.ip} rented.local >>/etc/avahi/hosts && systemctl reload avahi-daemon")
    machine.run("weave install-service", timeout=_LAUNCH_S)
    machine.run("weave connect rented.local")
    wait_for_ping(peer, "docker exec foo ping -c1 -W5 bar")
