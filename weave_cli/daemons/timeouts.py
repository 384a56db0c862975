"""Waiting with a time limit."""

from __future__ import annotations

import asyncio
from contextlib import suppress


async def wait_for_event(event: asyncio.Event, limit_s: float | None) -> bool:
    """Wait until the event is set or the time is up; returns whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()
