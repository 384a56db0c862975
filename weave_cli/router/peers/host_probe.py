"""Finds out whether a host goes down after its router has stopped.

While the host runs, its kernel refuses connections to the mesh port.
"""

from __future__ import annotations

import asyncio
from typing import Final

_INTERVAL_S: Final = 0.25
_SILENCE_S: Final = 1.75


async def goes_down(host: str, port: int, *, source: str | None, within_s: float) -> bool:
    """Whether the host refuses connections at first, and then stops responding.

    False as soon as it accepts one. A host that never responds may be behind NAT, so it does not count.
    """
    loop = asyncio.get_running_loop()
    ends_at = loop.time() + within_s
    refused_at: float | None = None

    async def probe() -> None:
        nonlocal ends_at, refused_at
        try:
            async with asyncio.timeout(2 * _SILENCE_S):
                local = (source, 0) if source else None
                transport, _ = await loop.create_connection(asyncio.Protocol, host, port, local_addr=local)
        except ConnectionRefusedError:
            refused_at = loop.time()
        except OSError:
            return
        else:
            transport.abort()
            ends_at = 0.0

    # Probes overlap, so that a long round trip does not look like silence. They are counted instead of timed,
    # so that a stall of this process does not either.
    probes = []
    unanswered = 0
    try:
        while loop.time() < ends_at:
            if unanswered * _INTERVAL_S >= _SILENCE_S:
                return True
            before = refused_at
            probes.append(loop.create_task(probe()))
            await asyncio.sleep(_INTERVAL_S)
            unanswered = unanswered + 1 if before is not None and refused_at == before else 0
    finally:
        for task in probes:
            task.cancel()
    return False
