"""The fake router leaves no socket open, which would fail whichever test runs the garbage collector next."""

import asyncio
import socket
from contextlib import suppress

import pytest

from tests.fakes.fake_router import running_router


@pytest.mark.parametrize("iterations", range(6))
async def test_a_connection_that_arrives_during_the_stop_is_closed(iterations):
    with socket.socket() as client:
        async with running_router() as router:
            host, port = router.address.split(":")
            client.connect((host, int(port)))
            for _ in range(iterations):
                await asyncio.sleep(0)
        client.settimeout(5)
        with suppress(ConnectionResetError):  # it was never accepted
            assert await asyncio.to_thread(client.recv, 1) == b""
