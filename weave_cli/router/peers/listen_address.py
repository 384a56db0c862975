"""Waits for the address of `--host`, which may be that of a VPN that comes up after the router.

The router listens on the address before the host has it, so containers on this host work in the meantime.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import time_to_tick
from weave_cli.host.system.own_addresses import is_missing_address

log = logging.getLogger(__name__)

_POLL_S: Final = 2.0


class ListenAddress:
    """Follows whether this host has the address. `missing` is the address while it does not."""

    def __init__(self, address: str | None, on_return: Callable[[], None]) -> None:
        self._address = address or ""
        self._on_return = on_return
        self._task: asyncio.Task[None] | None = None
        self.missing = ""

    async def wait_for_interface(self) -> None:
        """Wait for a link-local address, which cannot be bound before its interface exists."""
        self._check()
        while self.missing and "%" in self._address:
            await asyncio.sleep(_POLL_S)
            self._check()

    def start(self) -> None:
        if self._address:
            self._task = supervise("address of --host", self._follow)

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(time_to_tick(_POLL_S))
            was_missing = self.missing
            self._check()
            if was_missing and not self.missing:
                self._on_return()

    def _check(self) -> None:
        missing = self._address if is_missing_address(self._address) else ""
        if missing and not self.missing:
            log.warning("waiting for %s, the address of --host, which this host does not have", missing)
        elif self.missing and not missing:
            log.info("this host now has %s, the address of --host", self._address)
        self.missing = missing
