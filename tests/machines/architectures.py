"""The machines' processors, and running a foreign processor's programs while its disk is built."""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.lab.harness import debian
from tests.machines.cache import MACHINES, locked


@dataclass(frozen=True, slots=True, kw_only=True)
class Architecture:
    name: str
    """Debian's and Docker's name."""
    machine: str
    """The kernel's and QEMU's name."""
    board: str
    cpu: str
    console: str

    @property
    def is_native(self) -> bool:
        return self.machine == os.uname().machine


AMD64: Final = Architecture(
    name="amd64", machine="x86_64", board="pc", cpu="Nehalem,+rdrand", console="ttyS0"
)
#: The processor of a Raspberry Pi 4.
ARM64: Final = Architecture(
    name="arm64", machine="aarch64", board="virt", cpu="cortex-a72", console="ttyAMA0"
)

#: The shell gets its capabilities with the first exec after its user IDs are mapped.
_AWAIT_ID_MAPS: Final = 'echo; read -r _; exec "$@" </dev/null >&2'
_REGISTER: Final = """set -e
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
printf %s "$0" >/proc/sys/fs/binfmt_misc/register
"$@"
"""


def find_busybox(architecture: Architecture) -> Path:
    """Return a statically linked busybox. Raises PackageDownloadError."""
    return _unpack("busybox-static", architecture.name) / "bin/busybox"


def run(architecture: Architecture, *command: str | Path) -> None:
    """Run a command that may start programs of this architecture. Raises CalledProcessError.

    The emulator is registered in a user namespace (Linux 6.7 or later), so this machine is not changed.
    """
    if architecture.is_native:
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
        return
    qemu = _unpack("qemu-user-static", "")
    registration = (qemu / f"usr/lib/binfmt.d/qemu-{architecture.machine}.conf").read_text().strip()
    with subprocess.Popen(
        [
            *("unshare", "--user", "sh", "-c", _AWAIT_ID_MAPS, "-"),
            *("unshare", "--mount-proc", "--pid", "--fork", "--kill-child"),
            *("sh", "-c", _REGISTER, registration.replace(":/usr/", f":{qemu}/usr/"), *command),
        ],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{process.pid}/{name}").write_text("0 0 65536")
        process.communicate(b"\n")
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)


def _unpack(package: str, architecture: str) -> Path:
    root = MACHINES / "packages" / f"{package}-{architecture or 'native'}"
    with locked(root.name):
        if not root.exists():
            work = root.with_suffix(".new")
            shutil.rmtree(work, ignore_errors=True)
            debian.unpack((package,), "bookworm", work / "tree", work / "apt", architecture=architecture)
            os.rename(work / "tree", root)
            shutil.rmtree(work)
    return root
