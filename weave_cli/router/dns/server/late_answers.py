"""Answers that take a while: from other servers, or once the names are back after a restart of the router."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from weave_cli.router.dns.server.answers import Ready, Unanswered, server_failure
from weave_cli.router.dns.server.upstream import Upstream

#: Docker's own DNS, which asks for many containers, gives up after 4 s.
_WAIT_S: Final = 3.0
_BETWEEN_LOOKS_S: Final = 0.05


async def answer_late(
    query: bytes, prepare: Callable[[], Ready | Unanswered], upstream: Upstream, *, over_tcp: bool
) -> bytes | None:
    """The answer; a slot of `upstream` must have been reserved. prepare: answers from our names if it can."""
    prepared = None
    try:
        prepared = await _wait_for_names(prepare)
    finally:
        if prepared is not Unanswered.ASK_UPSTREAM:
            upstream.give_back()
    match prepared:
        case Unanswered.ASK_UPSTREAM:
            return await upstream.ask(query, over_tcp=over_tcp)
        case Unanswered.WAIT:
            return server_failure(query)
        case Unanswered.IGNORE:
            return None
    return query[:2] + next(prepared.bodies)


async def _wait_for_names(prepare: Callable[[], Ready | Unanswered]) -> Ready | Unanswered:
    deadline = time.monotonic() + _WAIT_S
    while (prepared := prepare()) is Unanswered.WAIT:
        if time.monotonic() >= deadline:
            break
        await asyncio.sleep(_BETWEEN_LOOKS_S)
    return prepared
