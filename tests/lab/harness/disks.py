"""Disks of lab hosts, kept in memory if enough is available.

An engine has thousands of files, which take seconds to delete on a real disk, and a run has dozens of hosts.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

#: A host needs a tenth of this; the rest is headroom for other processes.
_MIN_AVAILABLE_KB: Final = 4 << 20


def insert(disk: Path) -> None:
    """Create an empty disk if none exists."""
    if not disk.exists():
        disk.mkdir(parents=True)
        if _available_kb() > _MIN_AVAILABLE_KB:
            subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "weave-lab", disk], check=True)


def erase(disk: Path) -> None:
    """Delete a disk that no host uses."""
    # Delete the files first: namespaces created since the mount keep the tmpfs, and its memory, alive.
    shutil.rmtree(disk, ignore_errors=True)
    if disk.is_mount():
        subprocess.run(["umount", "--lazy", disk], check=True)
        disk.rmdir()


def _available_kb() -> int:
    match = re.search(r"^MemAvailable: +(\d+) kB$", Path("/proc/meminfo").read_text(), re.MULTILINE)
    return int(match[1]) if match else 0
