"""Runs the fake router in a thread, for synchronous clients."""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from aiohttp import web

from tests.fakes.fake_router import CannedResponse, FakeRouterApi

__all__ = ["CannedResponse", "CannedRouterApi", "serving"]


class CannedRouterApi(FakeRouterApi):
    """The fake router without its model: any request that is not in `answers` gets 404."""

    def _routes(self) -> list[web.RouteDef]:
        return []


@contextmanager
def serving(
    answers: Mapping[str, CannedResponse], *, tls: ssl.SSLContext | None = None
) -> Iterator[CannedRouterApi]:
    """Serve the responses inside the context; the fake's `address` is `ip:port`."""
    fake = CannedRouterApi()
    fake.answers.update(answers)
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        asyncio.run_coroutine_threadsafe(fake.start(tls), loop).result()
        yield fake
    finally:
        asyncio.run_coroutine_threadsafe(fake.stop(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
