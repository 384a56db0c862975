"""Caches images per run and engine, so that a new host need not build them."""

from __future__ import annotations

import fcntl
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

#: Docker's own image store and containerd's. All else, especially the engine ID, must be unique per host.
_IMAGE_STORES: Final = ("image", "overlay2", "containerd")
#: The unpacked layer of weave's image, in either store.
_LAYERS: Final = ("overlay2/*/diff/weave", "containerd/daemon/*.overlayfs/snapshots/*/fs/weave")


def copy_or_build(cache: Path, data_directory: Path, build: Callable[[], None]) -> None:
    """Populate the image store of an engine that has never run.

    cache: must be visible on the hosts.
    build: starts the engine, builds the images and stops it. Other processes wait for it.
    """
    with open(f"{cache}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cache.exists():
            build()
            unfinished = Path(f"{cache}.new")
            _copy(data_directory, unfinished)
            _link_weaves_files(unfinished, cache)
            unfinished.rename(cache)
            return
    _copy(cache, data_directory)


def _link_weaves_files(store: Path, final_path: Path) -> None:
    """Replace the thousands of files of weave's image by a link, so that all hosts share one copy."""
    for marker in [marker for pattern in _LAYERS for marker in store.glob(pattern)]:
        files = marker.parent
        files.rename(store / files.parent.name)
        files.symlink_to(final_path / files.parent.name)


def _copy(source: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    stores = [source / name for name in _IMAGE_STORES if (source / name).exists()]
    subprocess.run(["cp", "-a", *stores, target], check=True)
