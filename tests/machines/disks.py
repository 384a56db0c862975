"""Machine disks: a Debian release with Docker, all firewalls, weave and the required images.

The release rarely changes, so it is unpacked once and cached. This checkout is installed on top without
emulation, and the disk is cached until either changes. Machines never write to it.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from tests.lab.harness import busybox, debian
from tests.machines import architectures
from tests.machines.cache import MACHINES, locked
from tests.machines.matrix import Userland
from tests.pythons.matrix import oldest_releases

_HERE: Final = Path(__file__).parent
_GUEST: Final = _HERE / "guest"
_REPOSITORY: Final = _HERE.parents[1]
_PACKAGES: Final = (
    "apparmor",
    "ca-certificates",
    "curl",
    "dbus",
    "docker.io",
    "firewalld",
    "iproute2",
    "iptables",
    "iputils-ping",
    "kmod",
    "network-manager",
    "nftables",
    "procps",
    "python3",
    "python3-venv",
    "systemd-sysv",
    "udev",
    "ufw",
    "wireguard-tools",
)
_WHEEL_PLATFORMS: Final = ("manylinux_2_34", "manylinux_2_28", "manylinux2014")
_UNUSED_FOR_S: Final = 24 * 3600.0


def prepare(userland: Userland) -> Path:
    """Return a disk of this userland with the current checkout installed. Raises PackagesMissing."""
    release = _prepare_release(userland)
    key = _digest(release.name, *_list_pins(userland), *_sources())
    disk = MACHINES / "disks" / f"{userland.name}-{key}.img"
    with locked(f"disk-{userland.name}"):
        disk.parent.mkdir(exist_ok=True)
        if not disk.exists():
            _make_disk(release, userland, disk)
        # Use a separate file: user-mode Linux rejects a disk whose mtime has changed.
        disk.with_suffix(".used").touch()
        for used in disk.parent.glob("*.used"):  # a running machine keeps its deleted disk open
            if time.time() - used.stat().st_mtime > _UNUSED_FOR_S:
                used.with_suffix(".img").unlink(missing_ok=True)
                used.unlink()
    return disk


def _prepare_release(userland: Userland) -> Path:
    name, suite = userland.name, userland.suite
    packages = (*_PACKAGES, *userland.packages)
    root = MACHINES / "releases" / f"{name}-{_digest(*packages)}"
    with locked(f"release-{name}"):
        if not root.exists():
            for old in root.parent.glob(f"{name}-*"):
                shutil.rmtree(old)
            work = root.with_suffix(".new")
            work.parent.mkdir(exist_ok=True)
            settings = MACHINES / f"apt-{name}.conf"
            _copy_apt_settings(settings)
            architectures.run(
                userland.architecture,
                *("mmdebstrap", "--quiet", "--variant=essential", "--dpkgopt=force-unsafe-io"),
                *(f"--architectures={userland.architecture.name}", "--skip=check/qemu,chroot/mount/sys"),
                *(f"--aptopt={settings}", f"--include={','.join(packages)}", suite, work, debian.archive()),
            )
            _run(sys.executable, _HERE / "whole_seconds.py", work)
            os.rename(work, root)
    return root


def _copy_apt_settings(target: Path) -> None:
    """Copy this machine's apt settings for reaching the archive and for the age of its lists."""
    with open(target, "w") as file:
        subprocess.run(["apt-config", "dump", "Acquire"], check=True, stdout=file)


def _make_disk(release: Path, userland: Userland, disk: Path) -> None:
    work = disk.with_suffix(".work")
    shutil.rmtree(work, ignore_errors=True)
    (work / "packages").mkdir(parents=True)
    architecture = userland.architecture
    _collect_packages(userland, work / "packages")
    shutil.copy(busybox.image_tar(architectures.find_busybox(architecture)), work / "packages/busybox.tar")
    shutil.copy(_HERE / "whole_seconds.py", work / "packages")
    shutil.copytree(_GUEST, work / "packages/guest")
    written = disk.with_suffix(".new")
    written.unlink(missing_ok=True)
    architectures.run(
        architecture,
        *("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "bash", _HERE / "install.sh"),
        *(release, work, written, "native" if architecture.is_native else "foreign"),
    )
    os.rename(written, disk)
    shutil.rmtree(work)


def _collect_packages(userland: Userland, target: Path) -> None:
    """Collect wheels of weave and its dependencies for that Python, using this machine's pip settings."""
    pip = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
    _run(*pip, "wheel", "--no-deps", "--wheel-dir", target, _REPOSITORY)
    (product,) = target.glob("*.whl")
    platforms = (f"--platform={tag}_{userland.architecture.machine}" for tag in _WHEEL_PLATFORMS)
    selection = ("--only-binary=:all:", f"--python-version={userland.python}", *platforms)
    _run(*pip, "download", *selection, "--dest", target, product, *_list_pins(userland))


def _list_pins(userland: Userland) -> list[str]:
    return oldest_releases() if userland.oldest_dependencies else []


def _sources() -> list[Path]:
    """List the files that go into the disk, besides the release."""
    package = (path for path in (_REPOSITORY / "weave_cli").rglob("*") if "__pycache__" not in path.parts)
    ours = (_HERE / "install.sh", _HERE / "whole_seconds.py", *_GUEST.glob("[!_]*"))
    return sorted((*ours, _REPOSITORY / "pyproject.toml", *filter(Path.is_file, package)))


def _digest(*parts: str | Path) -> str:
    """Hash strings and file contents."""
    texts = (part.read_bytes() if isinstance(part, Path) else part.encode() for part in parts)
    return hashlib.sha256(b"\0".join(hashlib.sha256(text).digest() for text in texts)).hexdigest()[:16]


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
