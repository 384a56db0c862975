"""The host's directories for the sockets and the settings of discovery.

The sockets are not in /run, because Docker may start a container that mounts them before the router runs.
The settings' directory is the only part of the stored configuration that the router can write, so it also
holds the router's backup (router/backup.py).
"""

from __future__ import annotations

import shutil
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import CONFIG_DIRECTORY, DISCOVERY_DIRECTORY
from weave_cli.base.host_files import on_host
from weave_cli.base.settings import read_variable

SETTINGS_DIRECTORY: Final = f"{CONFIG_DIRECTORY}/discovery"
#: Where the router's container has it.
SETTINGS_MOUNT: Final = "/weave/discovery-settings"


def ensure_directory(path: Path, mode: int) -> None:
    """Create a directory with this mode, or correct the mode of an existing one. Raises OSError."""
    path.mkdir(mode=mode, exist_ok=True)
    if stat.S_IMODE(path.stat().st_mode) != mode:
        path.chmod(mode)


def prepare_discovery_directory() -> None:
    """Create the router's directories. With userns-remap, Docker would give them to another user."""
    with suppress(OSError):
        ensure_directory(on_host(DISCOVERY_DIRECTORY), 0o700)
    with suppress(OSError):
        for path in (CONFIG_DIRECTORY, SETTINGS_DIRECTORY):
            ensure_directory(on_host(path), 0o700)


def find_settings_directory() -> Path | None:
    """Return where the router can write its settings, in its container or as a service."""
    if SETTINGS_DIRECTORY in (read_variable("STATE_DIRECTORY") or "").split(":"):  # set by systemd
        return Path(SETTINGS_DIRECTORY)
    return Path(SETTINGS_MOUNT) if Path(SETTINGS_MOUNT).is_dir() else None


def list_discovery_directory() -> list[str]:
    return [DISCOVERY_DIRECTORY] if on_host(DISCOVERY_DIRECTORY).exists() else []


def remove_discovery_directory() -> None:
    shutil.rmtree(on_host(DISCOVERY_DIRECTORY), ignore_errors=True)
