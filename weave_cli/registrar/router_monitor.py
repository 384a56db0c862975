"""Watches whether the router is reachable, and waits for it while the host boots."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import RouterError
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import RouterInstance
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Seconds after our start during which the router may still be starting.
_GRACE_S: Final = 60.0
_RETRY_INTERVAL_S: Final = 0.1
_INTERVAL_S: Final = 2.0


class RouterMonitor:
    """Notifies listeners when the router appears, returns, or changes its identity.

    In all of these cases it may have lost what we registered.
    """

    def __init__(self, router: AsyncRouterClient, *, interval_s: float = _INTERVAL_S) -> None:
        self._router = router
        self._interval_s = interval_s
        self._listeners: list[Callable[[], None]] = []
        self.contact: RouterInstance | None = None
        """The router as last seen; None while it is down."""

    @property
    def domain(self) -> str | None:
        """The router's DNS domain.

        None if weaveDNS is disabled or the router is down; a resync follows when it returns.
        """
        return None if self.contact is None else self.contact.domain

    def add_listener(self, on_return: Callable[[], None]) -> None:
        self._listeners.append(on_return)

    def report_failure(self) -> None:
        """Record that a request to the router failed, so that its next response counts as a reconnection."""
        self.contact = None

    @contextmanager
    def logging_failure(self, action: str) -> Iterator[None]:
        try:
            yield
        except RouterError as error:
            log.warning("cannot %s: %s", action, error)
            if isinstance(error, RouterUnreachableError):
                self.report_failure()

    async def run(self) -> None:
        is_down = False
        starting_until = read_steady() + _GRACE_S
        while True:
            try:
                contact = await self._router.contact()
            except RouterError as error:
                # The error advises a launch, which is wrong while the host boots.
                if not is_down and read_steady() >= starting_until:
                    log.warning("router unavailable: %s", error)
                    is_down = True
                self.contact = None
            else:
                starting_until = 0.0
                if contact != self.contact:
                    log.info("router is available%s", " again" if is_down else "")
                    is_down = False
                    self.contact = contact
                    for on_return in self._listeners:
                        on_return()
            # Poll faster while it is down: others wait for its return.
            await asyncio.sleep(self._interval_s if self.contact else self._interval_s / 4)


class StartupGrace:
    """Retries while the router may still be starting.

    At boot Docker starts the router, the plugin and all containers at the same time, and does not retry a
    container that fails for lack of an address or a bridge. Later, a missing router is an immediate error.
    """

    def __init__(self, *, grace_s: float = _GRACE_S) -> None:
        self._ends_at = read_steady() + grace_s

    async def retry(self, operation: Callable[[], Awaitable[T]], retry_on: type[Exception]) -> T:
        """Run `operation`, retrying on `retry_on` until the grace period ends."""
        while True:
            try:
                return await operation()
            except retry_on:
                if read_steady() >= self._ends_at:
                    raise
            await asyncio.sleep(_RETRY_INTERVAL_S)
