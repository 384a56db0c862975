"""Whether the router would hear of a change to the firewall."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import ExitStack

from tests.kernel.namespaces import Host, call_in
from weave_cli.host.changes import open_firewall_events, wait_for_change


def is_heard(host: Host, change: Callable[[], object]) -> bool:
    """Whether the kernel tells of it within half a second."""

    async def hear() -> bool:
        with ExitStack() as opened:
            events = call_in(host.namespace, lambda: opened.enter_context(open_firewall_events()))
            await asyncio.to_thread(change)
            try:
                async with asyncio.timeout(0.5):
                    await wait_for_change(events)
            except TimeoutError:
                return False
            return True

    return asyncio.run(hear())
