"""Limits the time that readers of the HTTP API take from the event loop, which the plugin and peers need."""

from __future__ import annotations

import asyncio
from typing import Final
from weakref import WeakValueDictionary

from weave_cli.router.http.connections import identify_client

#: Over time, readers get at most this share of the event loop's time.
_SHARE: Final = 0.2
#: They may save up their share for this long, so that a few requests are never delayed.
_BURST_S: Final = 2.0


class ReaderPace:
    """Lets one request begin in each iteration of the event loop, and charges it with that iteration."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        #: Each user or host has one request in line for the turn, so that a flood delays mainly its sender.
        self._queues: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._ready_at = float("-inf")

    async def wait_for_turn(self, transport: asyncio.Transport | None) -> None:
        """A request whose client disconnects is cancelled here, before it has cost anything."""
        loop = asyncio.get_running_loop()
        client = identify_client(transport) if transport else ""
        async with self._queues.setdefault(client, asyncio.Lock()), self._turn:
            await asyncio.sleep(self._ready_at - loop.time())
            # This runs when the handler returns or first waits, and before the next request gets its turn.
            loop.call_soon(self._charge, loop.time())

    def _charge(self, started_at: float) -> None:
        now = asyncio.get_running_loop().time()
        # The limit keeps a suspended process from locking readers out afterwards.
        cost_s = min((now - started_at) / _SHARE, 2 * _BURST_S)
        self._ready_at = max(self._ready_at, now - _BURST_S) + cost_s
