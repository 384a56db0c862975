"""Tells the plugin when to compare the networks with Docker, and receives its results."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.net.addresses import Cidr
from weave_cli.router_api.network_copies import Copy

#: A running plugin repeats its request at once.
_ABSENCE_S: Final = 3.0
#: Shorter than the timeout of an inquiry.
_REFRESH_LIMIT_S: Final = 2.0


class PluginFeed:
    """Each revision asks the plugin for one comparison."""

    def __init__(self, on_copies: Callable[[Mapping[str, Copy] | None], None]) -> None:
        """on_copies: gets the plugin's results, or None when it has stopped."""
        self._on_copies = on_copies
        #: The ranges from which Docker takes the subnets of its bridges, as the plugin last reported them.
        self.pools: Sequence[Cidr] = ()
        self._prefix = f"{secrets.token_hex(4)}-"
        self._requested = 1
        self._reported = 0
        self._changed = asyncio.Event()
        self._watchers = 0
        self._has_plugin = False
        self._is_closed = False
        self._absence: asyncio.TimerHandle | None = None

    @property
    def revision(self) -> str:
        return f"{self._prefix}{self._requested}"

    def advance(self) -> None:
        self._requested += 1
        self._notify()

    async def refresh(self) -> None:
        """Request a comparison, and wait a limited time for its results."""
        self.advance()
        wanted = self._requested
        with suppress(TimeoutError):
            async with asyncio.timeout(_REFRESH_LIMIT_S):
                while self._has_plugin and self._reported < wanted:
                    await self._changed.wait()

    async def watch(self, revision: str) -> bool:
        """Wait until there is another revision. Returns False if the router stops."""
        if not self._has_plugin:
            self._has_plugin = True
            self.advance()
            self._on_copies({})
        self._watchers += 1
        try:
            while revision == self.revision and not self._is_closed:
                await self._changed.wait()
        finally:
            self._watchers -= 1
            if self._absence:
                self._absence.cancel()
            self._absence = asyncio.get_running_loop().call_later(_ABSENCE_S, self._check_absence)
        return not self._is_closed

    def report(self, revision: str, copies: Mapping[str, Copy]) -> None:
        """Accept the results for a revision, unless it is from another run of the router."""
        with suppress(ValueError):
            self._reported = int(revision.removeprefix(self._prefix))
        if self._has_plugin and revision.startswith(self._prefix):
            self._on_copies(copies)
            self._notify()

    def close(self) -> None:
        self._is_closed = True
        self._notify()

    def _check_absence(self) -> None:
        if not self._watchers and not self._is_closed:
            self._has_plugin = False
            self._on_copies(None)

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
