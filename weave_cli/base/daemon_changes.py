"""Tells the router and other commands that a command is starting or stopping daemons.

A daemon is then missing on purpose, and advice on how to start it would be wrong.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.flag_locks import hold_flag, is_flag_held
from weave_cli.base.host_files import on_host

CHANGE_IN_PROGRESS: Final = "a weave command is starting or stopping the daemons on this host"
_LOCK: Final = f"{ROUTER_DIRECTORY}/change.lock"


@contextmanager
def announce_change() -> Iterator[None]:
    """The caller must hold the host lock. Errors are ignored, because only the views depend on this."""
    path = on_host(_LOCK)
    with ExitStack() as stack:
        with suppress(OSError):
            path.unlink(missing_ok=True)  # the router could hold a lock on an existing file
            stack.enter_context(hold_flag(path))
            stack.callback(path.unlink, missing_ok=True)
        yield


def is_change_in_progress() -> bool:
    return is_flag_held(on_host(_LOCK))


def read_change_stamp() -> int:
    """Return a value that differs after a change has begun or ended, and sometimes for other reasons."""
    with suppress(OSError):
        return on_host(ROUTER_DIRECTORY).stat().st_mtime_ns
    return 0
