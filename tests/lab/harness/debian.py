"""Packages of Debian releases, fetched with apt from this machine's archive and unpacked, never installed."""

from __future__ import annotations

import fcntl
import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

_KEYRING: Final = Path("/usr/share/keyrings/debian-archive-keyring.gpg")


class PackageDownloadError(Exception):
    """The packages cannot be downloaded."""


def unpack(packages: Sequence[str], release: str, root: Path, work: Path, *, architecture: str = "") -> None:
    """Unpack the packages into `root`, using `work` for downloads. Raises PackageDownloadError.

    Both directories must be new. Packages are apt names or patterns. The default architecture is this
    machine's.
    """
    files = _download(packages, release, work, architecture)
    root.mkdir()
    for file in files:
        subprocess.run(["dpkg", "-x", file, root], check=True)


def unpack_once(packages: Sequence[str], root: Path) -> None:
    """Unpack packages of this machine's release into a directory that later runs use again."""
    root.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{root}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            with tempfile.TemporaryDirectory(dir=root.parent) as work:
                unpack(packages, find_release(), Path(work, "root"), Path(work, "apt"))
                Path(work, "root").rename(root)


def find_release() -> str:
    """The code name of this machine's own release."""
    match = re.search(r"^VERSION_CODENAME=(\w+)$", Path("/etc/os-release").read_text(), re.MULTILINE)
    return match[1] if match else ""


def _download(packages: Sequence[str], release: str, work: Path, architecture: str) -> list[Path]:
    """Download with separate package lists, so that the machine's apt state is unchanged."""
    (work / "lists/partial").mkdir(parents=True)
    (work / "archives/partial").mkdir(parents=True)
    (work / "debs").mkdir()
    signed = f"[signed-by={_KEYRING}] " if _KEYRING.exists() else ""
    (work / "sources.list").write_text(f"deb {signed}{archive()} {release} main\n")
    options = {
        "Dir::Etc::sourcelist": work / "sources.list",
        "Dir::Etc::sourceparts": "-",
        "Dir::State::Lists": work / "lists",
        "Dir::Cache::archives": work / "archives",
        "Dir::Cache::pkgcache": "",
        "Dir::Cache::srcpkgcache": "",
        "Acquire::Languages": "none",
        "APT::Sandbox::User": "root",
    }
    if architecture:
        options |= {"APT::Architecture": architecture, "APT::Architectures": architecture}
    apt = ["apt-get", "-q", *(f"-o{name}={value}" for name, value in options.items())]
    for command in (["update"], ["download", *packages]):
        result = subprocess.run(
            [*apt, *command],
            cwd=work / "debs",
            check=False,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
        )
        if result.returncode != 0:
            raise PackageDownloadError(f"apt-get {command[0]} failed: {result.stderr.strip()}")
    return sorted((work / "debs").glob("*.deb"))


def archive() -> str:
    """The address of the Debian archive that this machine's own release comes from."""
    listed = subprocess.run(
        [
            "apt-get",
            "indextargets",
            "--format",
            "$(REPO_URI) $(RELEASE) $(COMPONENT)",
            "Created-By: Packages",
        ],
        check=True,
        capture_output=True,
        text=True,
    )
    wanted = {find_release(), "stable", "oldstable"}
    for line in listed.stdout.splitlines():
        address, suite, component = line.rsplit(" ", 2)
        if suite in wanted and component == "main":
            return address
    raise PackageDownloadError("no Debian archive among the apt sources of this machine")
