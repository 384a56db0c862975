from __future__ import annotations

import asyncio
import socket
from functools import partial
from pathlib import Path

import pytest

from weave_cli.daemon.tasks import in_thread
from weave_cli.deploy import proxy_beacon
from weave_cli.proxy.http import listening
from weave_cli.proxy.http.listening import announce, open_beacon


async def test_callers_that_hang_up_at_once_do_not_silence_it(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    name = str(tmp_path / "new" / "proxy.sock")
    for room in (listening, proxy_beacon):
        monkeypatch.setattr(room, "PROXY_BEACON", name)
    beacon = open_beacon()
    with socket.socket(socket.AF_UNIX) as caller:
        caller.connect(name)
    serving = asyncio.create_task(beacon.serve(partial(announce, ["tcp://0.0.0.0:12375", "unix:///x"])))
    try:
        found = await in_thread(proxy_beacon.find_proxy, "caller")
        assert found == ("tcp://0.0.0.0:12375", "unix:///x")
    finally:
        serving.cancel()
        await asyncio.gather(serving, return_exceptions=True)
        beacon.close()
    assert not list((tmp_path / "new").iterdir())
