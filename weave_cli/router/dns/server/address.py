"""Keeps weaveDNS on the address of Docker's bridge, which changes with the engine's option `bip`.

Containers keep the name server that they were created with. So queries from Docker's bridges to an address
that the bridge had before are redirected to the present one. The host itself does not get that address back:
it may have been changed because another network needs it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import HostError
from weave_cli.daemon.tasks import cancel
from weave_cli.host.netlink.interfaces import find_dns_address

if TYPE_CHECKING:
    from weave_cli.router.dns.server.server import DnsServer
    from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: In the store: where weaveDNS has listened, the present address last.
_KEY: Final = "dns addresses"
_BETWEEN_LOOKS_S: Final = 2.0
#: Containers that are older than so many changes have to be created again.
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
        between_looks_s: float = _BETWEEN_LOOKS_S,
    ) -> None:
        """redirect: have queries to the former addresses, the second argument, answered at the first one."""
        self._server = server
        self._bridge = bridge
        self._store = store
        self._redirect = redirect
        self._find_address = find_address
        self._between_looks_s = between_looks_s
        self._is_serving = False
        self._problem = ""
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Serve, and follow from now on. Raises HostError when weaveDNS cannot listen."""
        await self._serve(self._find_address(self._bridge) or self._server.listen_address)
        self._task = asyncio.create_task(self._follow())

    async def stop(self) -> None:
        if self._task is not None:
            await cancel(self._task)
        await asyncio.to_thread(self._server.stop)

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(self._between_looks_s)
            address = self._find_address(self._bridge)
            # Without address it stays where it is: Docker may be about to come back.
            if address is None or (address == self._server.listen_address and self._is_serving):
                continue
            try:
                await asyncio.to_thread(self._server.stop)
                self._is_serving = False
                await self._serve(address)
                self._problem = ""
            except HostError as error:
                if str(error) != self._problem:
                    log.error("%s", error)
                self._problem = str(error)

    async def _serve(self, address: str) -> None:
        self._server.listen_address = address
        await asyncio.to_thread(self._server.start)
        self._is_serving = True
        known = (self._store.find_text(_KEY) or "").split()
        former = [one for one in known if one != address][-_MAX_FORMER:]
        if known != [*former, address]:
            self._store.save_text(_KEY, " ".join([*former, address]))
        # A container may mean the name server that the host itself uses.
        upstream = self._server.upstream_servers()
        redirected = tuple(one for one in former if one not in upstream)
        if redirected:
            log.info("answering queries to %s, where weaveDNS listened before", ", ".join(redirected))
        await self._redirect(address, redirected)
