"""The host's directory for the sockets of discovery.

It is not in /run, because Docker may start a container that mounts it before the router runs.
"""

from __future__ import annotations

import shutil
import stat
from contextlib import suppress
from pathlib import Path

from weave_cli.base.host_files import on_host
from weave_cli.base.names import DISCOVERY_DIRECTORY


def ensure_directory(path: Path, mode: int) -> None:
    """Create a directory with this mode, or correct the mode of an existing one. Raises OSError."""
    path.mkdir(mode=mode, exist_ok=True)
    if stat.S_IMODE(path.stat().st_mode) != mode:
        path.chmod(mode)


def prepare_discovery_directory() -> None:
    """Create the directory for the router. With userns-remap, Docker would give it to another user."""
    with suppress(OSError):
        ensure_directory(on_host(DISCOVERY_DIRECTORY), 0o700)


def list_discovery_directory() -> list[str]:
    return [DISCOVERY_DIRECTORY] if on_host(DISCOVERY_DIRECTORY).exists() else []


def remove_discovery_directory() -> None:
    shutil.rmtree(on_host(DISCOVERY_DIRECTORY), ignore_errors=True)
