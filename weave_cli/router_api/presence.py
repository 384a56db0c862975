"""Tells the router that a daemon runs, for its report, by a call that lasts as long as both do."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from weave_cli.base.errors import RouterError
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.endpoints import tell_presence
from weave_cli.router_api.sync import RouterUnreachable

_AGAIN_S: Final = 1.0
#: Routers of earlier releases do not know the call.
_REFUSED_S: Final = 60.0


async def tell_router(http_address: str, daemon: str, facts: Iterable[tuple[str, str]]) -> None:
    """Work for ever. daemon: `plugin` or `proxy`."""
    told = tuple(facts)
    async with AsyncRouterClient(http_address) as router:
        while True:
            pause_s = _AGAIN_S
            try:
                await router.send(tell_presence(daemon, told))
            except RouterUnreachable:
                pass
            except RouterError:
                pause_s = _REFUSED_S
            await asyncio.sleep(pause_s)
