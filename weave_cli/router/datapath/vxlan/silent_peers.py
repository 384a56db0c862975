"""Recreates the WireGuard peers of paths that stay silent.

WireGuard ignores a handshake whose timestamp is older than the peer's last one. So a host whose clock was set
back cannot start a session until its clock has caught up, and if it is behind NAT, neither can we.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Set
from typing import Final

from weave_cli.daemon.tasks import time_to_tick

#: Two intervals pass between resets, which is enough for a new handshake and the path's probation.
_INTERVAL_S: Final = 20.0


async def reset_silent_peers(
    list_silent: Callable[[], Set[str]], reset: Callable[[Set[str]], Awaitable[None]]
) -> None:
    """Reset the peers, named by tunnel address, that two polls in a row find silent. Runs until cancelled."""
    before: Set[str] = frozenset()
    while True:
        await asyncio.sleep(time_to_tick(_INTERVAL_S))
        silent = list_silent()
        if overdue := silent & before:
            await reset(overdue)
        before = silent - overdue
