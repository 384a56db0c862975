"""Kernels of Debian releases, ready for QEMU to start; each is fetched once and kept in the cache."""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.lab.harness import debian
from tests.machines import architectures
from tests.machines.architectures import AMD64, Architecture
from tests.machines.cache import MACHINES, locked

_INIT: Final = Path(__file__).with_name("guest") / "init"
_WHOLE_XSTATE: Final = Path(__file__).with_name("whole_xstate.c")
_IMAGE: Final = "?reverse-depends(?exact-name(linux-image-{architecture}))"
#: Since Debian 14 the image is a package without files, which depends on those that have them.
_NEWEST: Final = f'?or({_IMAGE}, ?and(?reverse-depends({_IMAGE}), ?name("^linux-(base|binary|modules)-")))'
#: Modules needed to mount the disks; all others are on the second disk.
_BOOT_MODULES: Final = ("virtio_pci", "virtio_blk", "ext4")
#: Drivers for devices that no machine has; they are two thirds of the size.
_EXCLUDED: Final = ("drivers/gpu", "drivers/media", "drivers/infiniband", "drivers/staging", "sound")


@dataclass(frozen=True, slots=True, kw_only=True)
class Kernel:
    """Files for QEMU: the kernel, its initial RAM disk, and a disk with the modules."""

    image: Path
    initrd: Path
    modules: Path


def prepare(suite: str, architecture: Architecture) -> Kernel:
    """Prepare the newest kernel of this Debian release. Raises PackagesMissing."""
    root = MACHINES / "kernels" / (suite if architecture == AMD64 else f"{suite}-{architecture.name}")
    with locked(f"kernel-{root.name}"):
        if not root.exists():
            work = root.with_suffix(".new")
            shutil.rmtree(work, ignore_errors=True)
            work.mkdir(parents=True)
            _fetch(suite, architecture, work)
            os.rename(work, root)
        initrd = root / f"initrd-{int(_INIT.stat().st_mtime)}"
        if not initrd.exists():
            _make_initrd(root / "first-modules", initrd, architecture)
    return Kernel(image=root / "vmlinuz", initrd=initrd, modules=root / "modules.img")


@dataclass(frozen=True, slots=True, kw_only=True)
class UserModeKernel:
    """A user-mode Linux kernel and its boot files. `preload` is a workaround for CPUs with AMX."""

    program: Path
    preload: Path
    initrd: Path
    modules: Path


def prepare_user_mode(suite: str) -> UserModeKernel:
    """Prepare the user-mode kernel of this Debian release. Raises PackagesMissing."""
    root = MACHINES / "kernels" / f"{suite}-user-mode"
    with locked(f"kernel-{suite}-user-mode"):
        if not root.exists():
            work = root.with_suffix(".new")
            shutil.rmtree(work, ignore_errors=True)
            (work / "no-modules").mkdir(parents=True)
            debian.unpack(("user-mode-linux",), suite, work / "tree", work / "apt")
            shutil.copy(work / "tree/usr/bin/linux.uml", work / "linux")
            make_disk(work / "tree/usr/lib/uml/modules", work / "modules.img", "300M")
            shutil.rmtree(work / "tree")
            shutil.rmtree(work / "apt")
            os.rename(work, root)
        initrd = root / f"initrd-{int(_INIT.stat().st_mtime)}"
        if not initrd.exists():
            _make_initrd(root / "no-modules", initrd, AMD64)
        preload = root / f"whole_xstate-{int(_WHOLE_XSTATE.stat().st_mtime)}.so"
        if not preload.exists():
            subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", preload, _WHOLE_XSTATE], check=True)
    return UserModeKernel(
        program=root / "linux", preload=preload, initrd=initrd, modules=root / "modules.img"
    )


def _fetch(suite: str, architecture: Architecture, work: Path) -> None:
    tree = work / "tree"
    pattern = _NEWEST.format(architecture=architecture.name)
    debian.unpack((pattern,), suite, tree, work / "apt", architecture=architecture.name)
    if not (tree / "lib").exists():  # since trixie modules are in /usr/lib, where depmod does not look
        (tree / "lib").symlink_to("usr/lib")
    (modules,) = (tree / "lib/modules").iterdir()
    for directory in _EXCLUDED:
        shutil.rmtree(modules / "kernel" / directory, ignore_errors=True)
    # Decompressing modules under emulation would be slow.
    packed = [str(path) for path in modules.rglob("*.ko.xz")]
    if packed:
        subprocess.run(["xz", "--decompress", "--threads=0", *packed], check=True)
    subprocess.run(["depmod", "-b", tree, modules.name], check=True)
    _copy_boot_modules(tree, modules.name, work / "first-modules")
    images = (*(tree / "boot").glob("vmlinuz-*"), *modules.glob("vmlinuz"))  # the latter since Debian 14
    shutil.copy(images[0], work / "vmlinuz")
    make_disk(modules.parent, work / "modules.img", "1G")
    shutil.rmtree(tree)
    shutil.rmtree(work / "apt")


def _copy_boot_modules(tree: Path, version: str, target: Path) -> None:
    """Copy the boot modules, numbered in load order."""
    target.mkdir()
    files: dict[str, None] = {}
    for module in _BOOT_MODULES:
        output = subprocess.run(
            ["modprobe", "-d", tree, "-S", version, "--show-depends", module],
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        files |= dict.fromkeys(line.split()[1] for line in output.splitlines() if line.startswith("insmod "))
    for number, file in enumerate(files):
        shutil.copy(file, target / f"{number:02}-{Path(file).name}")


def _make_initrd(modules: Path, initrd: Path, architecture: Architecture) -> None:
    root = initrd.with_suffix(".root")
    shutil.rmtree(root, ignore_errors=True)
    for directory in ("bin", "proc", "sys", "dev", "new"):
        (root / directory).mkdir(parents=True)
    shutil.copytree(modules, root / "modules")
    shutil.copy(architectures.find_busybox(architecture), root / "bin/busybox")
    shutil.copy(_INIT, root / "init")
    (root / "init").chmod(0o755)
    written = initrd.with_suffix(".new")
    subprocess.run(f"find . | cpio --quiet -o -H newc >{written}", shell=True, cwd=root, check=True)
    shutil.rmtree(root)
    os.rename(written, initrd)


def make_disk(tree: Path, disk: Path, size: str) -> None:
    """Create an ext4 image with the contents of a directory."""
    subprocess.run(["mkfs.ext4", "-q", "-d", tree, disk, size], check=True)
