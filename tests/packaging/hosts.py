"""Lab hosts on which programs can be installed without changing the test machine."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final

from tests.lab.harness import debian
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.needs import CACHE

REPOSITORY: Final = Path(__file__).resolve().parents[2]
#: For commands that unpack or copy a whole installation.
SLOW_S: Final = 600

#: Directories that installers write to, besides /etc and /var/lib, which are private to each lab host.
_WRITTEN: Final = ("/usr", "/opt", "/root", "/var/cache", "/var/log")


def prepare_host(lab: Lab, number: int) -> LabHost:
    """A host without weave in its PATH. It must not be rebooted: that would undo the overlays."""
    host = lab.host(number)
    for directory in _WRITTEN:
        _mount_overlay(host, Path(directory), directory)
    host.environment["PATH"] = ":".join((*host.engine.path, "/usr/local/bin"))
    return host


def mount_release(host: LabHost, release: Path) -> str:
    """Mount a root directory with a release from `bootstrap`, sharing the host's Docker, kernel and /tmp."""
    root = "/mnt"
    _mount_overlay(host, release, root)
    for directory in ("dev", "proc", "run", "sys", "tmp"):
        host.run(f"mount --rbind /{directory} {root}/{directory}")
    host.run(f"cp /etc/machine-id /etc/resolv.conf {root}/etc/")
    return root


def _mount_overlay(host: LabHost, lower: Path, target: str) -> None:
    layer = f"{host.disk}/overlays{target}"
    host.run(
        f"mkdir -p {layer}/upper {layer}/work && mount -t overlay overlay"
        f" -o lowerdir={lower},upperdir={layer}/upper,workdir={layer}/work {target}"
    )


def bootstrap(suite: str) -> Path:
    """Return a cached minimal Debian release without Python."""
    root = CACHE / "releases" / suite
    if not root.exists():
        work = root.with_suffix(".new")
        shutil.rmtree(work, ignore_errors=True)
        root.parent.mkdir(parents=True, exist_ok=True)
        validity = subprocess.check_output(["apt-config", "dump", "Acquire::Check-Valid-Until"], text=True)
        subprocess.run(
            ["mmdebstrap", "--quiet", "--variant=apt", "--dpkgopt=force-unsafe-io",
             f"--aptopt={validity.strip()}", "--include=iptables", suite, work, debian.archive()],
            check=True,
            stdin=subprocess.DEVNULL,
        )  # fmt: skip
        work.rename(root)
    return root
