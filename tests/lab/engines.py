"""Docker engines for the lab: the installed one, newer ones from Debian releases, and custom ones.

A newer engine is downloaded with apt from this machine's archive into a cache, and never installed. Its
programs come first in the PATH of the hosts that run it; runc is the machine's.
Any other engine is specified as a directory with programs in `usr/sbin` and `usr/bin`.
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
from tests.lab.debian import PackageDownloadError

DEFAULT: Final = "20.10"
# The Debian releases to search for each version, in order. Empty means the machine's own packages.
_RELEASES: Final[dict[str, tuple[str, ...]]] = {
    "20.10": (),
    "26.1": ("trixie",),
    "28.5": ("forky", "sid"),
}
VERSIONS: Final = tuple(_RELEASES)
_PACKAGES: Final = ("docker.io", "docker-cli", "containerd")
_SYSTEM_PATH: Final = ("/usr/local/sbin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")


class EngineUnavailableError(Exception):
    """The engine is not installed and cannot be downloaded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    """An engine that is ready to start. `path` lists the directories to search for its programs."""

    version: str
    path: tuple[str, ...]


def prepare(version: str) -> Engine:
    """Return the engine for a version, downloading it if necessary, or for a directory.

    Raises EngineUnavailableError.
    """
    if os.sep in version:
        return _from_directory(Path(version).resolve())
    releases = _RELEASES.get(version)
    if releases is None:
        raise EngineUnavailableError(
            f"unknown engine {version!r}: one of {', '.join(VERSIONS)}, or a directory"
        )
    if not releases:
        _expect(version, Path("/usr/sbin/dockerd"))
        return Engine(version=version, path=_SYSTEM_PATH)
    root = CACHE / "engines" / version
    with _locked():
        if not root.exists():
            _fetch(version, releases, root)
    return Engine(version=version, path=_path_in(root))


def _from_directory(root: Path) -> Engine:
    """Accept any version, but not under /tmp or /run, which hosts replace with their own."""
    if root.is_relative_to("/tmp") or root.is_relative_to("/run"):
        raise EngineUnavailableError(f"{root} is not visible on lab hosts: move it out of /tmp and /run")
    output = _read_version(root / "usr/sbin/dockerd")
    match = re.search(r"version (\d+\.\d+)", output)
    if match is None:
        raise EngineUnavailableError(f"{root} has an engine without a version: {output.strip()}")
    return Engine(version=match[1], path=_path_in(root))


def _path_in(root: Path) -> tuple[str, ...]:
    return (f"{root}/usr/sbin", f"{root}/usr/bin", *_SYSTEM_PATH)


@contextmanager
def _locked() -> Iterator[None]:
    (CACHE / "engines").mkdir(parents=True, exist_ok=True)
    with open(CACHE / "engines.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _fetch(version: str, releases: tuple[str, ...], root: Path) -> None:
    errors = []
    for release in releases:
        work = root.with_name(f"{version}.new")
        shutil.rmtree(work, ignore_errors=True)
        try:
            debian.unpack(_PACKAGES, release, work / "root", work / "apt")
            _expect(version, work / "root/usr/sbin/dockerd")
            os.rename(work / "root", root)
            return
        except (EngineUnavailableError, PackageDownloadError) as error:
            errors.append(f"{release}: {error}")
        finally:
            shutil.rmtree(work, ignore_errors=True)
    raise EngineUnavailableError(f"engine {version} is unavailable: {'; '.join(errors)}")


def _expect(version: str, dockerd: Path) -> None:
    output = _read_version(dockerd)
    if f"version {version}." not in output:
        raise EngineUnavailableError(f"{dockerd} is another version: {output.strip()}")


def _read_version(dockerd: Path) -> str:
    try:
        return subprocess.run([dockerd, "--version"], check=True, capture_output=True, text=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise EngineUnavailableError(f"{dockerd} does not run: {error}") from error
