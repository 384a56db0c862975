"""The SELinux policy for Docker containers denies nothing that the network needs."""

from __future__ import annotations

import pytest

from tests.machines.machine import Machine
from tests.machines.matrix import SELINUX

_LAUNCH_S = 900.0
_DENIALS = "journalctl -b -o cat | grep -E 'avc: +denied .* scontext=[^ ]*:(spc_t|container_t):'"


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("row", [SELINUX], ids=str)
def test_selinux_denies_containers_nothing_they_need(machine: Machine) -> None:
    machine.run("sysctl -w kernel.printk_ratelimit=0")  # log every denial
    machine.run("weave launch", timeout=_LAUNCH_S)
    show_context = "cat /proc/self/attr/current"
    assert ":container_t:" in machine.run(f"docker run --rm --net=weave busybox {show_context}")
    assert ":container_t:" in machine.run(f"docker $(weave config) run --rm busybox {show_context}")
    assert machine.sh(_DENIALS).stdout == ""
