"""Reads processes from /proc; see proc(5).

A process is given as its directory, because the plugin also reads the host's /proc, which is mounted
elsewhere. psutil has one such path per program, and shows neither namespaces nor locks.
The `read_` functions raise OSError if the process has ended or is not accessible.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import HOST_PROC_MOUNT
from weave_cli.base.host_text import read_host_text

PROC: Final = Path("/proc")


def find_host_proc() -> Path:
    """Return the host's /proc, which the plugin's container has as a mount."""
    return mount if (mount := Path(HOST_PROC_MOUNT)).is_dir() else PROC


def list_processes(proc: Path = PROC) -> list[Path]:
    """Return the directories in the order of their PIDs; none if `proc` does not exist."""
    return sorted(proc.glob("[0-9]*"), key=lambda process: int(process.name))


def read_name(process: Path) -> str:
    """Return the name of its program, which the kernel cuts at 15 bytes."""
    return read_host_text(process / "comm").strip()


def read_arguments(process: Path) -> list[str]:
    """Return its command line, including the program."""
    return _read_strings(process / "cmdline")


def read_environment(process: Path) -> dict[str, str]:
    return dict(variable.split("=", 1) for variable in _read_strings(process / "environ") if "=" in variable)


def read_age(process: Path) -> float:
    """Return the seconds since its start."""
    # The start time is field 22. Field 2, the name in parentheses, may contain any character.
    ticks = int((process / "stat").read_bytes().rpartition(b")")[2].split()[19])
    return time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")


def list_open_files(process: Path) -> set[str]:
    """Return what its descriptors refer to, such as `socket:[INODE]`."""
    targets = set()
    with suppress(OSError):  # exited, or not accessible
        for link in (process / "fd").iterdir():
            with suppress(FileNotFoundError):  # closed meanwhile
                targets.add(os.readlink(link))
    return targets


def _read_strings(path: Path) -> list[str]:
    return path.read_bytes().decode(errors="surrogateescape").removesuffix("\0").split("\0")
