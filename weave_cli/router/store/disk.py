"""Looks at the disk with the router's database."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from weave_cli.router_api.report.storage import Storage

#: With less room, the next changes may fail: databases and their logs grow by some megabytes.
_LITTLE_BYTES: Final = 10 << 20
_MOUNTS: Final = Path("/proc/thread-self/mountinfo")
_OCTAL: Final = re.compile(r"\\([0-7]{3})")


def find_storage_problem(file: Path, error: str) -> Storage | None:
    """None while the database can be written and has room. error: of the last attempt to write, or empty."""
    try:
        disk = os.statvfs(file.parent)
    except OSError:
        free = 0
    else:
        free = disk.f_bavail * disk.f_frsize
    if not error and free >= _LITTLE_BYTES:
        return None
    return {"File": str(file), "Disk": find_disk(file), "FreeBytes": free, "Error": error}


def find_disk(file: Path, *, mounts: Path = _MOUNTS) -> str:
    """The device of the file system that the file is on; its type if it has none, as with tmpfs."""
    found, longest = "", -1
    try:
        lines = mounts.read_text().splitlines()
    except OSError:
        return "of the database"
    for line in lines:
        # proc(5): the mount point is field 5; type and device follow a lone hyphen.
        place, _, source = line.partition(" - ")
        target = _OCTAL.sub(lambda code: chr(int(code[1], 8)), place.split()[4])
        if len(target) >= longest and file.is_relative_to(target):
            kind, device, *_ = source.split()
            found, longest = device if "/" in device else kind, len(target)
    return found
