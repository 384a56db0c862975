"""The lock of iptables-legacy, shared by the host and our containers.

Without it, two programs that change the rules at once lose changes, or fail. It is the file
/run/xtables.lock, which may not be there yet, and goes with each reboot; Docker would then mount a new
directory in its place. So the same file has a second name in the router's directory below /run, and in
our image the first name is a link to the second. Commands and the plugin see the host's /run and make it so.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.names import IPTABLES_LOCK

log = logging.getLogger(__name__)

SHARED_LOCK: Final = f"{ROUTER_DIRECTORY}/xtables.lock"

_LOOK_EVERY_S: Final = 5.0


def share_lock(root: Path = Path("/")) -> None:
    """Give the lock its second name, where `root` is the root directory of the host. Raises OSError.

    Does nothing in a container that has only the second one.
    """
    lock, shared = (Path(root, path.lstrip("/")) for path in (IPTABLES_LOCK, SHARED_LOCK))
    if lock.is_symlink():
        return
    os.close(os.open(lock, os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600))
    if shared.exists() and shared.samefile(lock):
        return
    shared.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    fresh = shared.with_name(f"{shared.name}.{os.getpid()}")
    os.link(lock, fresh)
    fresh.replace(shared)


async def keep_lock_shared() -> None:
    """For the plugin's container: share it after each boot, and whenever somebody has removed it."""
    import asyncio  # slow to import, and commands share the lock too

    known = ""
    while True:
        problem = ""
        try:
            share_lock(HOST_FILES)
        except OSError as error:
            problem = str(error)
        if problem and problem != known:
            log.warning("cannot share the lock of iptables with the router: %s", problem)
        known = problem
        await asyncio.sleep(_LOOK_EVERY_S)
