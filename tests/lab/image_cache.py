"""Caches images per run and engine version, so that a new host need not build them."""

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

    cache: must be visible on the hosts.
    build: starts the engine and builds them. Other processes wait for it.
    """
    with open(f"{cache}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cache.exists():
            build()
            if (data_directory / "overlay2").exists():  # not with containerd's image store
                unfinished = Path(f"{cache}.new")
                _copy(data_directory, unfinished)
                _link_weaves_files(unfinished, cache)
                unfinished.rename(cache)
            return False
    _copy(cache, data_directory)
    return True


def _link_weaves_files(store: Path, final_path: Path) -> None:
    """Replace the thousands of files of weave's image by a link, so that all hosts share one copy."""
    for marker in list(store.glob("overlay2/*/diff/weave")):
        files = marker.parent
        files.rename(store / files.parent.name)
        files.symlink_to(final_path / files.parent.name)


def _copy(source: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    subprocess.run(["cp", "-a", *(source / name for name in _IMAGE_STORE), target], check=True)
