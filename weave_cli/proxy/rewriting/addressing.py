"""Gets addresses for a container from the router, before it is attached."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from weave_cli.addresses import Fixed
from weave_cli.api.aio import ABSENT, AsyncRouterClient
from weave_cli.api.sync import RouterUnreachable
from weave_cli.daemons.threads import in_thread
from weave_cli.error_codes import Code
from weave_cli.errors import RouterProblem
from weave_cli.operations.router_call import explain_unreachable
from weave_cli.proxy.rewriting.workload import Member
from weave_cli.settings import Settings

log = logging.getLogger(__name__)

#: How long an address may take; also the plugin's limit.
ADDRESS_LIMIT_S: Final = 10.0


class RouterAway(RouterProblem):
    """The router does not answer."""


class AddressClaimer:
    """Claims addresses in advance, because attaching holds the lock of this host."""

    def __init__(self, router: AsyncRouterClient, settings: Settings, *, limit_s: float) -> None:
        """limit_s: for each address, in seconds."""
        self._router = router
        self._settings = settings
        self._limit_s = limit_s

    async def obtain(self, container_id: str, member: Member) -> None:
        """Claim or allocate all addresses; raises RouterProblem with the reason if that fails."""
        try:
            for spec in member.specs:
                async with asyncio.timeout(self._limit_s):
                    if isinstance(spec, Fixed):
                        await self._claim(container_id, spec)
                    else:
                        await self._router.allocate(spec.subnet, ident=container_id)
        except RouterUnreachable as problem:
            given = problem
            explained = await in_thread(lambda: explain_unreachable(given, self._settings), "docker")
            if explained.code is Code.ROUTER_ABSENT:
                if all(isinstance(one, Fixed) for one in member.specs):
                    return  # the next launch claims them, as after 'weave attach'
                raise RouterAway(ABSENT, code=explained.code) from None
            raise RouterAway(explained.message, hint=explained.hint, code=explained.code) from None
        except TimeoutError:
            raise RouterProblem(await self._explain_wait(), hint="See 'weave status ipam'.") from None

    async def _claim(self, container_id: str, spec: Fixed) -> None:
        """Only wait for the router here. Attaching reports an address that is in use."""
        try:
            await self._router.claim(spec.cidr, ident=container_id)
        except RouterUnreachable:
            raise
        except RouterProblem as problem:
            log.debug("%s", problem)

    async def _explain_wait(self) -> str:
        waited = f"no address within {self._limit_s:.0f} s"
        try:
            status = await self._router.allocator_status()
        except RouterProblem as problem:
            return f"{waited}: {problem}"
        if status in (None, "ready"):
            status = "all peers with free addresses are busy or out of reach"
        return f"{waited}: the address allocator says: {status}"
