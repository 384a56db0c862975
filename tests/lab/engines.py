"""Docker engines for the lab: the machine's own, later ones unpacked from later Debian releases, and others.

A later engine is fetched with apt, from the archive that this machine is set up with, into a cache of its own
and never installed. Its programs come first in the PATH of the hosts that run it; runc is the machine's.
What Debian does not have is named by its directory, with programs in `usr/sbin` and `usr/bin`.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.lab import debian
from tests.lab.busybox import CACHE
from tests.lab.debian import PackagesMissing

DEFAULT: Final = "20.10"
# Debian releases in which a version is looked for, in this order; none: the machine's own packages.
_RELEASES: Final[dict[str, tuple[str, ...]]] = {
    "20.10": (),
    "26.1": ("trixie",),
    "28.5": ("forky", "sid"),
}
VERSIONS: Final = tuple(_RELEASES)
_PACKAGES: Final = ("docker.io", "docker-cli", "containerd")
_SYSTEM_PATH: Final = ("/usr/local/sbin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")


class EngineMissing(Exception):
    """No such engine can be had here; says why."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    """An engine ready to be started: `path` are the directories in which its programs are found first."""

    version: str
    path: tuple[str, ...]


def prepare(version: str) -> Engine:
    """The engine of that version, fetched when it is not in the cache yet, or in that directory.

    Raises EngineMissing.
    """
    if os.sep in version:
        return _from_directory(Path(version).resolve())
    releases = _RELEASES.get(version)
    if releases is None:
        raise EngineMissing(f"unknown engine {version!r}: one of {', '.join(VERSIONS)}, or a directory")
    if not releases:
        _expect(version, Path("/usr/sbin/dockerd"))
        return Engine(version=version, path=_SYSTEM_PATH)
    root = CACHE / "engines" / version
    with _locked():
        if not root.exists():
            _fetch(version, releases, root)
    return Engine(version=version, path=_path_in(root))


def _from_directory(root: Path) -> Engine:
    """Any version; hosts have a /tmp and a /run of their own, and would not see it there."""
    if root.is_relative_to("/tmp") or root.is_relative_to("/run"):
        raise EngineMissing(f"{root} is not to be seen on the lab's hosts: move it out of /tmp and /run")
    said = _ask_version(root / "usr/sbin/dockerd")
    named = re.search(r"version (\d+\.\d+)", said)
    if named is None:
        raise EngineMissing(f"{root} has an engine without a version: {said.strip()}")
    return Engine(version=named[1], path=_path_in(root))


def _path_in(root: Path) -> tuple[str, ...]:
    return (f"{root}/usr/sbin", f"{root}/usr/bin", *_SYSTEM_PATH)


@contextmanager
def _locked() -> Iterator[None]:
    (CACHE / "engines").mkdir(parents=True, exist_ok=True)
    with open(CACHE / "engines.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _fetch(version: str, releases: tuple[str, ...], root: Path) -> None:
    problems = []
    for release in releases:
        work = root.with_name(f"{version}.new")
        shutil.rmtree(work, ignore_errors=True)
        try:
            debian.unpack(_PACKAGES, release, work / "root", work / "apt")
            _expect(version, work / "root/usr/sbin/dockerd")
            os.rename(work / "root", root)
            return
        except (EngineMissing, PackagesMissing) as error:
            problems.append(f"{release}: {error}")
        finally:
            shutil.rmtree(work, ignore_errors=True)
    raise EngineMissing(f"engine {version} cannot be had: {'; '.join(problems)}")


def _expect(version: str, dockerd: Path) -> None:
    said = _ask_version(dockerd)
    if f"version {version}." not in said:
        raise EngineMissing(f"{dockerd} is another version: {said.strip()}")


def _ask_version(dockerd: Path) -> str:
    try:
        return subprocess.run([dockerd, "--version"], check=True, capture_output=True, text=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise EngineMissing(f"{dockerd} does not run: {error}") from error
