"""Pauses address allocation while a command registers the addresses in use with the router.

The command locks a file in the host's /run, which the router also sees. So the pause can begin before the
router runs, and ends when the command exits at the latest.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.flag_locks import hold_flag, is_flag_held
from weave_cli.base.host_files import on_host

_LOCK: Final = f"{ROUTER_DIRECTORY}/allocation.lock"


def pause_allocation(path: Path | None = None) -> AbstractContextManager[None]:
    """Stop this host's router from allocating addresses inside the context. Raises OSError."""
    return hold_flag(path or on_host(_LOCK))


def is_allocation_paused(path: str = _LOCK) -> bool:
    """Whether a command holds the lock. Called by the router."""
    return is_flag_held(path)
