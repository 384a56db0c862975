"""Listens anew where somebody removed the file of a unix socket, as cleaners of /run do.

Containers have the host's directory mounted. If that was removed and made again, they still have the old
one, in which nothing can be created. Docker mounts the new one when it restarts them.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import Awaitable, Callable
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import host_root, is_restarted

log = logging.getLogger(__name__)

_INTERVAL_S: Final = 1.0


async def keep_socket(
    path: str, listen: Callable[[], Awaitable[None]], *, interval_s: float = _INTERVAL_S
) -> None:
    """Call `listen` whenever there is nothing at `path`, for ever."""
    last_problem = ""
    while True:
        await asyncio.sleep(interval_s)
        if _is_there(path):
            continue
        try:
            await listen()
            log.warning("%s was removed: listening there again", path.removeprefix(host_root() or ""))
            last_problem = ""
        except (WeaveError, OSError) as error:
            directory = os.path.dirname(path)
            text = str(error)
            if _is_removed(directory):
                text = (
                    f"directory {directory} was removed on the host, and this container still has the old one"
                )
                if is_restarted():
                    log.warning("%s: restarting", text)
                    os.kill(os.getpid(), signal.SIGTERM)
                    return
                text += ": restart the container"
            if text != last_problem:
                log.error("%s", text)
            last_problem = text


def _is_there(path: str) -> bool:
    return os.path.lexists(path)


def _is_removed(directory: str) -> bool:
    """Whether the directory is a mount of one that no longer has a name."""
    try:
        return os.stat(directory).st_nlink == 0
    except OSError:
        return False
