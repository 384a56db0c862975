"""Empty files in the host's /run, by which the router knows that the plugin and the proxy should run.

The router sees neither Docker nor the stored configuration. So each of the two daemons touches its file from
its event loop, and the command that turns a daemon off removes the file. If a file stays without its daemon,
that daemon has died or cannot start. If the file is old, the daemon hangs.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.host_files import on_host

if TYPE_CHECKING:
    import asyncio

DAEMONS: Final = ("plugin", "proxy")
_INTERVAL_S: Final = 5.0
#: A daemon that has missed two intervals hangs.
MAX_AGE_S: Final = 12.0


def liveness_file(daemon: str, http_address: str, root: Path = Path("/")) -> Path:
    """Return the file of a daemon that uses the router at this address. root: the host's root directory."""
    return root / ROUTER_DIRECTORY.lstrip("/") / f"{daemon}-{http_address}.alive"


def problems_file(http_address: str, root: Path = Path("/")) -> Path:
    """Return the file in which the plugin lists its problems; see plugin/problem_file.py."""
    return liveness_file("plugin", http_address, root).with_suffix(".problems")


def announce_liveness(path: Path) -> asyncio.Task[None]:
    """Touch the file now, in case the daemon fails to start, and then until the task is cancelled."""
    import asyncio  # slow to import, and commands also use this module

    from weave_cli.daemon.supervision import supervise
    from weave_cli.daemon.tasks import time_to_tick

    async def keep_touching() -> None:
        while True:
            await asyncio.sleep(time_to_tick(_INTERVAL_S))
            _touch(path)

    _touch(path)
    return supervise("liveness", keep_touching)


def _touch(path: Path) -> None:
    """Errors are ignored: the directory is missing until the router's first start."""
    with suppress(OSError):
        # The router can write to this directory, and must not redirect a daemon that has more privileges.
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
        try:
            os.utime(descriptor)
        finally:
            os.close(descriptor)


def read_age_s(path: Path) -> float | None:
    """Return the seconds since the file was touched; None if there is no file."""
    try:
        return abs(time.time() - path.lstat().st_mtime)  # the clock may have been set back
    except OSError:
        return None


def remove_liveness_files(daemon: str) -> None:
    with suppress(OSError):
        for path in on_host(ROUTER_DIRECTORY).glob(f"{daemon}-*"):
            path.unlink()
