"""Compare weave's WireGuard with Docker's encrypted overlay, if this machine's kernel lacks WireGuard or ESP.

Runs the encrypted part of tests/bench/bench_compare.py in an emulated machine. Its clock counts a nanosecond
for each instruction, whatever that instruction would cost on a real CPU.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Final

from tests.bench.measure import prepare_process
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.machines.machine import WITHOUT_DOCKER, Machine
from tests.machines.matrix import DEBIAN_12, DEBIAN_UNSTABLE, Row

_TESTS: Final = Path(__file__).parents[1]
FILES: Final = (
    "bench/*.py",
    "lab/**/*.py",
    "lab/harness/boot.sh",
    "lab/harness/bin/*",
    "kernel/harness/namespaces.py",
)
#: By kernel. Debian's Docker 28.5 cannot copy the password into a container on the older ones.
_USERLANDS: Final = {
    "bullseye": DEBIAN_12,
    "bookworm": DEBIAN_12,
    "trixie": DEBIAN_UNSTABLE,
    "sid": DEBIAN_UNSTABLE,
}
#: AppArmor's profile for `wg` would not let it read the reference's key.
_BOOT_OPTIONS: Final = (*WITHOUT_DOCKER, "apparmor=0")
#: The lab hosts in the machine take their images from its disk, which saves minutes.
_PREPARE: Final = """set -e
cp "$(ls /var/lib/docker/overlay2/*/diff/bin/busybox | head -n 1)" /usr/bin/
mkdir /var/cache/images
ln -s /var/lib/docker /var/cache/images/{engine}
modprobe br_netfilter
"""
#: ESP depends on AES-NI and PCLMULQDQ, and WireGuard on SSSE3 and AVX2.
_DESCRIBE: Final = (
    "uname -r; grep -Eow 'aes|pclmulqdq|ssse3|avx|avx2|avx512f' /proc/cpuinfo | xargs;"
    " awk '/^driver.*rfc4106/ {print $3}' /proc/crypto | xargs"
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.machines.compare", description=__doc__)
    parser.add_argument("--cpu", default="Haswell-v4", help="QEMU's model; Nehalem has no AES-NI or AVX")
    parser.add_argument("--seconds", type=int, default=20, help="of traffic, on the machine's clock")
    parser.add_argument("--kernel", choices=_USERLANDS, default="trixie", help="its Debian release")
    options = parser.parse_args()
    row = Row(userland=_USERLANDS[options.kernel], kernel=options.kernel, firewall="none")
    prepare_process()
    with (
        Lab(engines.prepare(engines.INSTALLED)) as lab,
        Machine(
            row, lab, is_isolated=True, boot_options=_BOOT_OPTIONS, cpu=options.cpu, instruction_ns=1
        ) as machine,
    ):
        machine.copy_in((file for pattern in FILES for file in _TESTS.glob(pattern)), "/opt/checkout")
        machine.run(_PREPARE.format(engine=row.userland.engine))
        result = machine.sh(
            "cd /opt/checkout && python -m tests.bench.bench_compare --encrypted-only --profile --runs=0"
            f" --seconds={options.seconds} --image-cache=/var/cache/images",
            timeout=3600,
        )
        sys.stdout.write(f"{result.stdout}Emulated, on {options.cpu}:\n{machine.run(_DESCRIBE)}\n")
        sys.stderr.write(result.stderr)
        return result.status


if __name__ == "__main__":
    sys.exit(main())
