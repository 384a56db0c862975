"""Watches whether the router is reachable, and waits for it while the host boots.

A daemon keeps one request open, which lists it in the router's report and ends when the router stops or
gets a new instance ID. So the daemon polls only while the router is down.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, TypeVar

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import RouterError
from weave_cli.daemon.tasks import cancel
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.endpoints import UNLISTED_DAEMON, Call, register_daemon
from weave_cli.router_api.responses import RouterInstance
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

T = TypeVar("T")

#: Seconds after our start during which the router may still be starting.
_GRACE_S: Final = 60.0
_RETRY_INTERVAL_S: Final = 0.1
_INTERVAL_S: Final = 0.5


class RouterMonitor:
    """Notifies listeners when the router appears, returns, or changes its identity.

    In all of these cases it may have lost what we registered.
    """

    def __init__(self, router: AsyncRouterClient, *, interval_s: float = _INTERVAL_S) -> None:
        self._router = router
        self._interval_s = interval_s
        self._listeners: list[Callable[[], None]] = []
        self._wake = asyncio.Event()
        self._starting_until = read_steady() + _GRACE_S
        self._has_warned = False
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
        self._wake.set()

    @contextmanager
    def logging_failure(self, action: str) -> Iterator[None]:
        try:
            yield
        except RouterError as error:
            log.warning("cannot %s: %s", action, error)
            if isinstance(error, RouterUnreachableError):
                self.report_failure()

    async def run(self, daemon: str = UNLISTED_DAEMON, details: Sequence[tuple[str, str]] = ()) -> None:
        """Watch the router forever. It lists the daemon under this name, with these details."""
        self._router.on_timeout = self.report_failure
        registration: asyncio.Task[None] | None = None
        try:
            while True:
                self._wake.clear()
                await self._check()
                if self.contact is not None:
                    # The request stays open while the router hangs, so that it never misses the daemon.
                    if registration is None or registration.done():
                        call = register_daemon(daemon, details, self.contact.instance)
                        registration = asyncio.create_task(self._hold(call))
                    await self._wake.wait()
                if self.contact is None:
                    await asyncio.sleep(self._interval_s)
        finally:
            if registration is not None:
                await cancel(registration)

    async def _check(self) -> None:
        try:
            contact = await self._router.contact()
        except RouterError as error:
            # The error advises a launch, which is wrong while the host boots.
            if not self._has_warned and read_steady() >= self._starting_until:
                log.warning("router unavailable: %s", error)
                self._has_warned = True
            self.contact = None
            return
        self._starting_until = 0.0
        if contact != self.contact:
            log.info("router is available%s", " again" if self._has_warned else "")
            self._has_warned = False
            self.contact = contact
            for on_return in self._listeners:
                on_return()

    async def _hold(self, registration: Call[bool]) -> None:
        try:
            if not await self._router.send(registration):
                self.contact = None
        except RouterUnreachableError:
            self.contact = None
        except RouterError as error:  # the router runs, so it is polled instead
            log.debug("cannot register with the router: %s", error)
            await asyncio.sleep(self._interval_s)
        finally:
            self._wake.set()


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
