"""The SELinux policy for Docker containers denies nothing that the network needs."""

from __future__ import annotations

import pytest

from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S
from tests.machines.machine import Machine
from tests.machines.matrix import SELINUX
from weave_cli.base.constants import image_name

_LAUNCH_S = 900.0
_DENIALS = "journalctl -b -o cat | grep -E 'avc: +denied .* scontext=[^ ]*:(spc_t|container_t):'"
_SOCKET_DENIALS = f"{_DENIALS} | grep -E 'discovery|docker.sock|connectto'"
_MOUNTS = "-v /var/lib/weave-discovery/weave:/discovery:ro"
#: weave's own image is the only one here with a program that can connect to a Unix socket.
_CONNECT = """python -c 'import socket; socket.socket(socket.AF_UNIX).connect("/discovery/docker.sock")'"""
_UNCONFINED = "--security-opt label=disable"


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("row", [SELINUX], ids=str)
def test_selinux_denies_containers_nothing_they_need(machine: Machine) -> None:
    machine.run("sysctl -w kernel.printk_ratelimit=0")  # log every denial
    machine.run("weave launch", timeout=_LAUNCH_S)
    show_context = "cat /proc/self/attr/current"
    assert ":container_t:" in machine.run(f"docker run --rm --net=weave busybox {show_context}")
    assert ":container_t:" in machine.run(f"docker $(weave config) run --rm busybox {show_context}")
    assert machine.sh(_DENIALS).stdout == ""
    check_discovery(machine)


def check_discovery(machine: Machine) -> None:
    """The policy denies the socket, the command and doctor say so, and their remedy works."""
    assert _UNCONFINED in machine.run("weave discovery enable weave 2>&1")
    connect = f"--rm --net=none {_MOUNTS} {image_name()} {_CONNECT}"
    machine.run(f"docker run {_UNCONFINED} {connect}")
    machine.run(f"docker run -d --init --name unconfined {_UNCONFINED} {_MOUNTS} busybox sleep 1d")
    assert machine.sh(_SOCKET_DENIALS).stdout == ""

    machine.run(f"docker run {connect}")
    until(lambda: machine.sh(_SOCKET_DENIALS).stdout, SETTLE_S, "the denial is logged")
    machine.run(f"docker run -d --init --name traefik {_MOUNTS} busybox sleep 1d")
    findings = machine.sh("weave doctor -o json").stdout
    assert "denies container traefik" in findings
    assert "denies container unconfined" not in findings
