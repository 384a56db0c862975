"""Docker engines for the lab: the installed one, others from Debian releases, and custom ones.

Another version is downloaded with apt from this machine's archive into a cache, and never installed. Its
programs come first in the PATH of the hosts that run it; runc is the machine's.
Any other engine is specified as a directory: Docker's static build, or Debian's packages, unpacked.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Final

from tests.lab.harness import debian
from tests.lab.harness.debian import PackageDownloadError
from tests.lab.needs import CACHE, SYSTEM_PATH, find_program
from weave_cli.base.settings import is_older

# The Debian releases to search for each version, in order.
_RELEASES: Final[dict[str, tuple[str, ...]]] = {
    "20.10": ("bookworm",),
    "26.1": ("trixie",),
    "28.5": ("forky", "sid"),
}
VERSIONS: Final = tuple(_RELEASES)
#: The typical user's engine. Debian has no Docker 29, so its newest version gets the defaults of 29.
DEFAULT: Final = VERSIONS[-1]
#: Selects this machine's own engine, which needs no download.
INSTALLED: Final = "installed"
_OPTIONS_OF_29: Final = ("--feature=containerd-snapshotter=true",)
_VARIABLES_OF_29: Final = {"DOCKER_MIN_API_VERSION": "1.44"}
#: From this version on, Docker loads br_netfilter only when a network needs it.
_FIRST_WITHOUT_FILTER: Final = (27, 3)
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
    variables: Mapping[str, str] = field(default_factory=dict)
    """Further environment variables of dockerd."""

    @property
    def filters_bridges(self) -> bool:
        """Whether this version loads br_netfilter whenever it starts."""
        is_release = "." in self.version
        return is_release and tuple(map(int, self.version.split("."))) < _FIRST_WITHOUT_FILTER


def prepare(version: str) -> Engine:
    """Return the engine for a version, downloading it if necessary, or for a directory.

    Raises EngineUnavailableError.
    """
    if os.sep in version:
        return _from_directory(Path(version).resolve())
    if version == DEFAULT:
        return replace(_find_or_fetch(version), options=_OPTIONS_OF_29, variables=_VARIABLES_OF_29)
    return _find_or_fetch(version)


def choose(wanted: str, selected: str) -> str:
    """Return the engine for a test that asks for `wanted`, in a run with `--engine selected`.

    A test that asks for the default needs a recent engine, so a newer one from a directory takes its place.
    """
    if wanted == DEFAULT and os.sep in selected and not is_older(prepare(selected).version, DEFAULT):
        return selected
    return wanted


def _find_or_fetch(version: str) -> Engine:
    installed = _find_installed()
    if installed is not None and version in (INSTALLED, installed.version):
        return installed
    if version == INSTALLED:
        raise EngineUnavailableError("no dockerd is installed: run `make needs`")
    releases = _RELEASES.get(version)
    if releases is None:
        raise EngineUnavailableError(
            f"unknown engine {version!r}: one of {', '.join(VERSIONS)}, {INSTALLED}, or a directory"
        )
    root = CACHE / "engines" / version
    with _locked():
        if not root.exists():
            _fetch(version, releases, root)
    return Engine(version=version, path=_path_in(root))


@cache
def _from_directory(root: Path) -> Engine:
    """Accept any version, but not under /tmp or /run, which hosts replace with their own."""
    if root.is_relative_to("/tmp") or root.is_relative_to("/run"):
        raise EngineUnavailableError(f"{root} is not visible on lab hosts: move it out of /tmp and /run")
    for directory in (root, root / "docker"):  # the archive of a static build has that one folder
        if (directory / "dockerd").is_file():
            return Engine(version=_read_version(directory / "dockerd"), path=(str(directory), *SYSTEM_PATH))
    return Engine(version=_read_version(root / "usr/sbin/dockerd"), path=_path_in(root))


@cache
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
