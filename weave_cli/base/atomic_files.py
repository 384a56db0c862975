"""Replaces files such that neither a reader nor a power failure sees a part of the new content."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path


def replace_file(path: Path, content: bytes, *, mode: int, owner: tuple[int, int] | None = None) -> None:
    """Write a file atomically and durably, whatever the umask. owner: user and group ID. Raises OSError.

    Each file must have one writer at a time. The temporary name is fixed, so that the next write removes what
    a killed process has left.
    """
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)  # a router may have left a symbolic link to one of the host's files
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(content)
            file.flush()
            own = os.fstat(file.fileno())
            if owner and owner != (own.st_uid, own.st_gid):
                os.fchown(file.fileno(), *owner)
            os.fchmod(file.fileno(), mode)
            os.fsync(file.fileno())
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    sync_path(path.parent)


def rewrite_file(path: Path, content: bytes) -> None:
    """Like `replace_file`, but keep the mode and the owner. A new file is public. Raises OSError."""
    mode, owner = 0o644, None
    with suppress(FileNotFoundError):
        before = path.stat()
        mode, owner = stat.S_IMODE(before.st_mode), (before.st_uid, before.st_gid)
    replace_file(path, content, mode=mode, owner=owner)


def sync_path(path: Path) -> None:
    """Write a file or a directory's entries to the disk. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
