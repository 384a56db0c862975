"""Check whether the router would notice a firewall change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import ExitStack

from tests.kernel.harness.namespaces import Host, call_in
from weave_cli.host.changes import open_firewall_events, receive_firewall_change, wait_for_change


def is_noticed(host: Host, change: Callable[[], object], *, is_urgent: bool = True) -> bool:
    """Whether the kernel sends a relevant event within half a second of the change."""

    async def watch() -> bool:
        with ExitStack() as stack:
            events = call_in(host.namespace, lambda: stack.enter_context(open_firewall_events()))
            await asyncio.to_thread(change)
            try:
                async with asyncio.timeout(0.5):
                    await (
                        wait_for_change(events, lambda: None)
                        if is_urgent
                        else receive_firewall_change(events)
                    )
            except TimeoutError:
                return False
            return True

    return asyncio.run(watch())
