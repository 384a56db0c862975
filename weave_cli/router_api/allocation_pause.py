"""Pauses address allocation while a command registers the addresses in use with the router.

The command locks a file in the host's /run, which the router also sees. So the pause can begin before the
router runs, and ends when the command exits at the latest.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.host_files import on_host

_LOCK: Final = f"{ROUTER_DIRECTORY}/allocation.lock"


@contextmanager
def pause_allocation(path: Path | None = None) -> Iterator[None]:
    """Stop this host's router from allocating addresses inside the context. Raises OSError."""
    path = path or on_host(_LOCK)
    make_directory(path.parent, mode=0o755)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    try:
        # Any user who can open the file could hold the lock forever.
        os.fchmod(descriptor, 0o600)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def is_allocation_paused(path: str = _LOCK) -> bool:
    """Whether a command holds the lock. Called by the router."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:  # no command has created it yet
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
