"""Self-contained Go programs from conda-forge: fetched on first use, and never installed."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import tempfile
from pathlib import Path


class ProgramUnavailableError(Exception):
    """A program is not in the cache and cannot be downloaded."""


def prepare(package: str, program: Path) -> Path:
    """Return `program`, downloading it from the package if necessary. Raises ProgramUnavailableError."""
    program.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{program.parent}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            _fetch(package, program)
    return program


def _fetch(package: str, program: Path) -> None:
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        raise ProgramUnavailableError(
            f"cannot download {package} from conda-forge: micromamba is not on the PATH."
            f" Install micromamba, or copy the program to {program}"
        )
    with tempfile.TemporaryDirectory(dir=program.parent) as work:
        prefix = Path(work, "environment")
        channel = ("--override-channels", "--channel", "conda-forge")
        result = subprocess.run(
            [micromamba, "create", "--quiet", "--yes", "--prefix", prefix, *channel, package],
            check=False,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
        )
        if result.returncode != 0:
            raise ProgramUnavailableError(f"micromamba cannot download {package}: {result.stderr.strip()}")
        os.rename(shutil.copy(prefix / "bin" / program.name, work), program)
