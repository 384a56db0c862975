"""The images of lab hosts, built once for a run and an engine: a copy takes a tenth of the time."""

from __future__ import annotations

import fcntl
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

#: Below Docker's data directory. The rest, the engine's id above all, must be each host's own.
_IMAGE_STORE: Final = ("image", "overlay2")


def copy_or_build(cache: Path, data_directory: Path, build: Callable[[], None]) -> bool:
    """Give an engine that has never run its images; whether they were copied.

    build: starts the engine and builds them. Other processes wait for it.
    """
    with open(f"{cache}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cache.exists():
            build()
            if (data_directory / "overlay2").exists():  # not with containerd's image store
                unfinished = Path(f"{cache}.new")
                _copy(data_directory, unfinished)
                unfinished.rename(cache)
            return False
    _copy(cache, data_directory)
    return True


def _copy(source: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    subprocess.run(["cp", "-a", *(source / name for name in _IMAGE_STORE), target], check=True)
