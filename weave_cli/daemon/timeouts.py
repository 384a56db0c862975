"""Waiting with a time limit."""

from __future__ import annotations

import asyncio
import math
import time
from contextlib import suppress
from typing import Final

_DISTANT_S: Final = 8.0
#: Processes that share a clock must not wake together.
_PHASE_S: Final = time.monotonic() % 1


async def wait_for_event(event: asyncio.Event, limit_s: float | None) -> bool:
    """Wait until the event is set or the time is up; returns whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()


def align_timer(when: float, now: float) -> float:
    """Delay a distant timer by up to a second, so that hundreds of them share few wake-ups."""
    return when if when - now < _DISTANT_S else math.ceil(when - _PHASE_S) + _PHASE_S
