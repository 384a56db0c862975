"""Docker engines for the lab: the installed one, others from Debian releases, and custom ones.

Another version is downloaded with apt from this machine's archive into a cache, and never installed. Its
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
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from tests.lab import debian
from tests.lab.debian import PackageDownloadError
from tests.lab.needs import CACHE, SYSTEM_PATH, find_program

# The Debian releases to search for each version, in order.
_RELEASES: Final[dict[str, tuple[str, ...]]] = {
    "20.10": ("bookworm",),
    "26.1": ("trixie",),
    "28.5": ("forky", "sid"),
}
VERSIONS: Final = tuple(_RELEASES)
#: Debian has no Docker 29. This is the newest version with the image store of 29, and with live-restore.
LIKE_29: Final = "like-29"
_OPTIONS_LIKE_29: Final = ("--feature=containerd-snapshotter=true", "--live-restore")
#: An apt pattern, because Debian 12 has no separate docker-cli.
_PACKAGES: Final = ("docker.io", "?exact-name(docker-cli)", "containerd")


class EngineUnavailableError(Exception):
    """The engine is not installed and cannot be downloaded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    """An engine that is ready to start. `path` lists the directories to search for its programs."""

    version: str
    path: tuple[str, ...]
    options: tuple[str, ...] = ()
    """Further arguments of dockerd."""


def prepare(version: str) -> Engine:
    """Return the engine for a version, downloading it if necessary, or for a directory.

    Raises EngineUnavailableError.
    """
    if version == LIKE_29:
        return replace(prepare(VERSIONS[-1]), options=_OPTIONS_LIKE_29)
    if os.sep in version:
        return _from_directory(Path(version).resolve())
    if _INSTALLED is not None and version == _INSTALLED.version:
        return _INSTALLED
    releases = _RELEASES.get(version)
    if releases is None:
        raise EngineUnavailableError(
            f"unknown engine {version!r}: one of {', '.join(VERSIONS)}, {LIKE_29}, or a directory"
        )
    root = CACHE / "engines" / version
    with _locked():
        if not root.exists():
            _fetch(version, releases, root)
    return Engine(version=version, path=_path_in(root))


def _from_directory(root: Path) -> Engine:
    """Accept any version, but not under /tmp or /run, which hosts replace with their own."""
    if root.is_relative_to("/tmp") or root.is_relative_to("/run"):
        raise EngineUnavailableError(f"{root} is not visible on lab hosts: move it out of /tmp and /run")
    return Engine(version=_read_version(root / "usr/sbin/dockerd"), path=_path_in(root))


def _find_installed() -> Engine | None:
    if (program := find_program("dockerd")) is None:
        return None
    # Docker's static builds keep all their programs next to dockerd.
    directory = str(Path(program).resolve().parent)
    try:
        return Engine(version=_read_version(Path(program)), path=(directory, *SYSTEM_PATH))
    except EngineUnavailableError:
        return None


def _path_in(root: Path) -> tuple[str, ...]:
    return (f"{root}/usr/sbin", f"{root}/usr/bin", *SYSTEM_PATH)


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
    if (actual := _read_version(dockerd)) != version:
        raise EngineUnavailableError(f"{dockerd} is another version: {actual}")


def _read_version(dockerd: Path) -> str:
    """Return the major and minor version."""
    try:
        output = subprocess.run([dockerd, "--version"], check=True, capture_output=True, text=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise EngineUnavailableError(f"{dockerd} does not run: {error}") from error
    match = re.search(r"version v?(\d+\.\d+|\w+)", output)
    if match is None:
        raise EngineUnavailableError(f"{dockerd} reports no version: {output.strip()}")
    return match[1]


_INSTALLED: Final = _find_installed()
#: The version of the installed engine.
DEFAULT: Final = _INSTALLED.version if _INSTALLED else VERSIONS[0]
