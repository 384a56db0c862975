"""Keeps weaveDNS on the address of Docker's bridge, which changes with the Docker daemon's `bip` option.

Containers keep the name server that they were created with, so queries from Docker's bridges to a former
address are redirected to the current one. The former address is not added back to the host, because it may
have been changed to free it for another network.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import HostError
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.host.netlink.interfaces import find_dns_address

if TYPE_CHECKING:
    from weave_cli.router.dns.server.server import DnsServer
    from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: Store key of the addresses on which weaveDNS has listened, the current one last.
_KEY: Final = "dns addresses"
_POLL_INTERVAL_S: Final = 2.0
#: Containers that are older than this many address changes must be recreated.
_MAX_FORMER: Final = 8


class DnsAddressFollower:
    """Starts weaveDNS on the bridge's address, and moves it when that changes."""

    def __init__(
        self,
        server: DnsServer,
        bridge: str,
        store: Store,
        *,
        redirect: Callable[[str, tuple[str, ...]], Awaitable[None]],
        find_address: Callable[[str], str | None] = find_dns_address,
        poll_interval_s: float = _POLL_INTERVAL_S,
    ) -> None:
        """Prepare to follow the bridge's address.

        `redirect(address, former)` redirects queries from the former addresses to the current one.
        """
        self._server = server
        self._bridge = bridge
        self._store = store
        self._redirect = redirect
        self._find_address = find_address
        self._poll_interval_s = poll_interval_s
        self._is_serving = False
        #: The address to which queries for the former ones are redirected.
        self._redirected_to = ""
        self._last_error = ""
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start serving and watching the bridge. Raises HostError if weaveDNS cannot listen."""
        await self._serve(self._find_address(self._bridge) or self._server.listen_address)
        await self._redirect_former()
        self._task = supervise("address of weaveDNS", self._follow)

    async def stop(self) -> None:
        if self._task is not None:
            await cancel(self._task)
        await asyncio.to_thread(self._server.stop)

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(self._poll_interval_s)
            address = self._find_address(self._bridge)
            # If the bridge has no address, stay on the current one: Docker may be restarting.
            if address is None:
                continue
            try:
                if address != self._server.listen_address or not self._is_serving:
                    await asyncio.to_thread(self._server.stop)
                    self._is_serving = False
                    await self._serve(address)
                if address != self._redirected_to:
                    await self._redirect_former()
                self._last_error = ""
            except HostError as error:
                if str(error) != self._last_error:
                    log.error("%s", error)
                self._last_error = str(error)

    async def _serve(self, address: str) -> None:
        self._server.listen_address = address
        await asyncio.to_thread(self._server.start)
        self._is_serving = True

    async def _redirect_former(self) -> None:
        address = self._server.listen_address
        self._redirected_to = ""
        known = (self._store.find_text(_KEY) or "").split()
        former = [old for old in known if old != address][-_MAX_FORMER:]
        if known != [*former, address]:
            self._store.save_text(_KEY, " ".join([*former, address]))
        # A container may be using that address to reach the host's own name server.
        upstream = self._server.upstream_servers()
        redirected = tuple(old for old in former if old not in upstream)
        if redirected:
            log.info("redirecting queries sent to former weaveDNS addresses: %s", ", ".join(redirected))
        await self._redirect(address, redirected)
        self._redirected_to = address
