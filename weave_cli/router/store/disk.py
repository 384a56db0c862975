"""Checks the disk that holds the router's database."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from weave_cli.router_api.report.reports import Storage

#: With less free space, writes may soon fail: the databases and their logs grow by several megabytes.
_MIN_FREE_BYTES: Final = 10 << 20
_MOUNTS: Final = Path("/proc/thread-self/mountinfo")
_OCTAL: Final = re.compile(r"\\([0-7]{3})")


def find_storage_problem(file: Path, error: str) -> Storage | None:
    """None if the database is writable and has space. error: from the last write, or empty."""
    try:
        disk = os.statvfs(file.parent)
    except OSError:
        free = 0
    else:
        free = disk.f_bavail * disk.f_frsize
    if not error and free >= _MIN_FREE_BYTES:
        return None
    return {"File": str(file), "Disk": find_disk(file), "FreeBytes": free, "Error": error}


def find_disk(file: Path, *, mounts: Path = _MOUNTS) -> str:
    """The device of the file system that holds the file, or its type if it has no device (tmpfs)."""
    disk_name, longest = "", -1
    try:
        lines = mounts.read_text().splitlines()
    except OSError:
        return "of the database"
    for line in lines:
        # proc(5): the mount point is field 5; type and device follow a lone hyphen.
        mount, _, source = line.partition(" - ")
        target = _OCTAL.sub(lambda code: chr(int(code[1], 8)), mount.split()[4])
        if len(target) >= longest and file.is_relative_to(target):
            fs_type, device, *_ = source.split()
            disk_name, longest = device if "/" in device else fs_type, len(target)
    return disk_name
