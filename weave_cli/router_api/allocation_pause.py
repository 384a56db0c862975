"""No new addresses while a command tells the router which ones are in use.

The command holds a lock on a file of the host's /run, which the router sees, too. So the pause ends
with the command at the latest, and can begin before the router runs.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.host_files import on_host

_LOCK: Final = f"{ROUTER_DIRECTORY}/allocation.lock"


@contextmanager
def pause_allocation(path: Path | None = None) -> Iterator[None]:
    """Let the router of this host give out no new addresses meanwhile. Raises OSError."""
    path = path or on_host(_LOCK)
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    try:
        # Any user who can open the file could hold the lock for ever.
        os.fchmod(descriptor, 0o600)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def is_allocation_paused(path: str = _LOCK) -> bool:
    """For the router."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:  # no command has made it yet
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
