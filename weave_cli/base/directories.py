"""Creates directories whose modes do not depend on the umask."""

from __future__ import annotations

import os
import stat
from pathlib import Path


def make_directory(path: Path, *, mode: int) -> None:
    """Create a directory, and missing parents with mode 755. Existing ones are unchanged. Raises OSError."""
    if path.is_dir():
        return
    make_directory(path.parent, mode=0o755)
    path.mkdir(mode=mode, exist_ok=True)
    # A router that can write to the parent could replace it with a symbolic link.
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if stat.S_IMODE(os.fstat(descriptor).st_mode) & mode != mode:
            os.fchmod(descriptor, mode)
    finally:
        os.close(descriptor)
