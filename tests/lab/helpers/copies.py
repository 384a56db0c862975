"""Clones of hosts, as created from a VM template, a snapshot or a backup."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.lab.harness.hosts import Lab, LabHost


def copy_host(lab: Lab, source: LabHost, number: int) -> LabHost:
    """Clone a powered-off host as host `number`. The clone has its own address and is powered off.

    Machine ID, system UUID, router's database and containers are those of the source.
    """
    copy = lab.host(number)
    copy.power_off()
    copy_disk(source.disk, copy.disk)
    return copy


def copy_disk(source: Path, target: Path) -> None:
    subprocess.run(["find", target, "-mindepth", "1", "-delete"], check=True)
    subprocess.run(["cp", "-a", f"{source}/.", target], check=True)
