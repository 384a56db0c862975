from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp import web

from weave_cli.base.logs import start_logging


@pytest.fixture
def restored() -> Iterator[None]:
    """Restore pytest's log handlers after the test."""
    root = logging.getLogger()
    before, before_level = list(root.handlers), root.level
    yield
    root.handlers[:] = before
    root.setLevel(before_level)


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize(
    "garbage",
    [
        b"POST /x HTTP/1.1\r\nContent-Length: x\r\n\r\n",
        b"POST /x HTTP/1.1\r\n\0: \r\n\r\n",
        b"POST /x HTTP/1.1\r\nA: " + b"a" * 100_000,
    ],
)
async def test_malformed_http_is_logged_without_a_traceback(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], garbage: bytes
) -> None:
    start_logging("info")  # to this test's stderr
    runner, path = web.AppRunner(web.Application()), str(tmp_path / "api.sock")
    await runner.setup()
    await web.UnixSite(runner, path).start()
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(garbage)
    await reader.read()
    writer.close()
    await runner.cleanup()
    lines = capsys.readouterr().err.splitlines()
    assert len(lines) == 1
    assert "malformed HTTP request" in lines[0]
