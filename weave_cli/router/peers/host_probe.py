"""Probes another host's mesh port with connections that carry no data.

Containers keep working without their router, so discovery lists them for 30 s after it has stopped. During
that time, the probe notices a power-off, except behind NAT.
"""

from __future__ import annotations

import asyncio
from typing import Final

_INTERVAL_S: Final = 0.25
_SILENCE_S: Final = 1.75
#: Short, because the kernel repeats an unanswered SYN less and less often.
_ACCEPT_S: Final = 2.0


async def _connect(host: str, port: int, source: str | None, timeout_s: float) -> None:
    """Open a connection and close it. Raises OSError."""
    loop = asyncio.get_running_loop()
    local = (source, 0) if source else None
    async with asyncio.timeout(timeout_s):
        transport, _ = await loop.create_connection(asyncio.Protocol, host, port, local_addr=local)
    transport.abort()


async def accepts(host: str, port: int, *, source: str | None) -> bool:
    """Whether the host accepts a new connection."""
    try:
        await _connect(host, port, source, _ACCEPT_S)
    except OSError:
        return False
    return True


async def goes_down(host: str, port: int, *, source: str | None, within_s: float) -> bool:
    """Whether a host whose router has stopped refuses connections at first, and then stops responding.

    False as soon as it accepts one. A host that never responds may be behind NAT, so it does not count.
    """
    loop = asyncio.get_running_loop()
    ends_at = loop.time() + within_s
    refused_at: float | None = None

    async def probe() -> None:
        nonlocal ends_at, refused_at
        try:
            await _connect(host, port, source, 2 * _SILENCE_S)
        except ConnectionRefusedError:
            refused_at = loop.time()
        except OSError:
            return
        else:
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
