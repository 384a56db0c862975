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


async def test_beacon_survives_a_client_that_disconnects_immediately(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    name = str(tmp_path / "new" / "proxy.sock")
    for module in (listening, proxy_beacon):
        monkeypatch.setattr(module, "PROXY_BEACON", name)
    beacon = open_beacon()
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(name)
    serving = asyncio.create_task(beacon.serve(partial(announce, ["tcp://0.0.0.0:12375", "unix:///x"])))
    try:
        addresses = await in_thread(proxy_beacon.find_proxy, "caller")
        assert addresses == ("tcp://0.0.0.0:12375", "unix:///x")
    finally:
        serving.cancel()
        await asyncio.gather(serving, return_exceptions=True)
        beacon.close()
    assert not list((tmp_path / "new").iterdir())
