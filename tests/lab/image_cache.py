"""Caches images per run and engine version, since copying is ten times faster than building."""

from __future__ import annotations

import fcntl
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

#: Relative to Docker's data directory. Everything else, especially the engine ID, must be unique per host.
_IMAGE_STORE: Final = ("image", "overlay2")


def copy_or_build(cache: Path, data_directory: Path, build: Callable[[], None]) -> bool:
    """Populate the image store of an engine that has never run. Returns whether the cache was used.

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
