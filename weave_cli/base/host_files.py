"""Resolve host paths, including from containers that have the host's files mounted elsewhere."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

from weave_cli.base.settings import host_root

#: Where our containers mount host files, under their full paths.
HOST_FILES: Final = Path("/weave/host")

_MAX_CONFIG_SIZE: Final = 16 << 20
_MAX_LINKS: Final = 40  # the kernel's limit


def on_host(path: str | Path) -> Path:
    """Return the path at which this process can open a host file."""
    root = host_root()
    return Path(path) if root is None else Path(root, str(path).lstrip("/"))


def read_small_file(path: Path) -> bytes:
    """Read a configuration file. Raises OSError, also if it is too large to be one."""
    with path.open("rb") as file:
        data = file.read(_MAX_CONFIG_SIZE + 1)
    if len(data) > _MAX_CONFIG_SIZE:
        raise OSError(errno.EFBIG, f"it is larger than {_MAX_CONFIG_SIZE >> 20} MiB")
    return data


def real_host_path(path: str) -> str:
    """Resolve the symlinks in a host path, within the host's root directory rather than ours."""
    root = host_root()
    return os.path.realpath(path) if root is None else follow_links(path, root)


def follow_links(path: str, root: str) -> str:
    """Like `os.path.realpath` for a process whose root directory is `root`."""
    pending = [part for part in path.split("/") if part]
    resolved: list[str] = []
    links = 0
    while pending:
        part = pending.pop(0)
        if part in (".", ".."):
            resolved = resolved[:-1] if part == ".." else resolved
            continue
        try:
            target = os.readlink(os.path.join(root, *resolved, part))
        except OSError:
            resolved.append(part)
            continue
        links += 1
        if links > _MAX_LINKS:
            return path
        resolved = [] if target.startswith("/") else resolved
        pending = [*(name for name in target.split("/") if name), *pending]
    return "/" + "/".join(resolved)


def resolve_plugin_socket(path: str | os.PathLike[str], processes: str) -> str:
    """Resolve a plugin socket's symlink (see plugin/listener.py). `processes` is the host's /proc."""
    if os.path.islink(path) and os.path.isdir(processes):
        return processes + os.readlink(path).removeprefix("/proc")
    return os.fspath(path)
