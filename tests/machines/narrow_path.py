"""Run tests/bench/bench_narrow_path.py against 0.7.0 in an emulated machine, whose kernel has WireGuard.

Its clock counts a nanosecond for each instruction, so the load of this machine does not affect the result.
"""

from __future__ import annotations

import base64
import sys
from pathlib import Path
from typing import Final

from tests.bench.measure import prepare_process
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.machines.machine import WITHOUT_DOCKER, Machine
from tests.machines.matrix import DEBIAN_12, Row
from tests.releases import read_git

_TESTS: Final = Path(__file__).parents[1]
_FILES: Final = (
    "*.py",
    "bench/*.py",
    "interop/*.py",
    "kernel/harness/namespaces.py",
    "machines/wireguard/hosts.py",
)
#: 0.7.0 lowered the MTU of all containers to that of the path.
_RELEASE: Final = "516f65ce"
_COMMAND: Final = "python -m tests.bench.bench_narrow_path /opt/release --encrypted-only --megabytes=1"


def main() -> int:
    row = Row(userland=DEBIAN_12, kernel="bookworm", firewall="none")
    archive = base64.b64encode(read_git("archive", "--format=tgz", _RELEASE, "weave_cli")).decode()
    prepare_process()
    with (
        Lab(engines.prepare(engines.INSTALLED)) as lab,
        Machine(
            row, lab, is_isolated=True, boot_options=WITHOUT_DOCKER, cpu="Haswell-v4", instruction_ns=1
        ) as machine,
    ):
        machine.copy_in((file for pattern in _FILES for file in _TESTS.glob(pattern)), "/opt/checkout")
        machine.run("mkdir /opt/release && base64 -d | tar -xzm -C /opt/release", stdin=archive)
        result = machine.sh(f"cd /opt/checkout && {_COMMAND}", timeout=3600)
        sys.stdout.write(result.stdout)
        sys.stderr.write(result.stderr)
        return result.status


if __name__ == "__main__":
    sys.exit(main())
