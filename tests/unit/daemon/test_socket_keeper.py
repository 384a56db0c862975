"""Daemons recreate socket files that another process removes."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.proxy_harness import running_proxy
from tests.fakes.real_router import US, ApiRouter
from tests.fakes.until import until
from weave_cli.base.settings import RESTARTED
from weave_cli.daemon import unix_sockets as socket_keeper
from weave_cli.daemon.tasks import cancel
from weave_cli.daemon.unix_sockets import keep_socket
from weave_cli.net.ipam_init import IpamInit
from weave_cli.plugin.server import DriverServer
from weave_cli.proxy.http import listening
from weave_cli.proxy.http.listening import announce, open_beacon
from weave_cli.router.http.server import ApiServer


@pytest.fixture(autouse=True)
def fast(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keep_socket, "__kwdefaults__", {"interval_s": 0.01})


def accepts(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        try:
            client.connect(str(path))
        except OSError:
            return False
        return True


async def remove_and_wait(path: Path) -> None:
    """Remove the socket file, and wait until the daemon listens again."""
    assert accepts(path)
    os.unlink(path)
    await until(lambda: accepts(path))


async def request(path: Path, method: str, target: str) -> bytes:
    """Return the status line of the response."""
    reader, writer = await asyncio.open_unix_connection(str(path))
    writer.write(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".encode())
    try:
        return await reader.readline()
    finally:
        writer.close()


async def test_plugin_listens_again(tmp_path: Path) -> None:
    async def reply(_body: Mapping[str, Any]) -> dict[str, Any]:
        return {"Implements": []}

    path = tmp_path / "weave.sock"
    server = DriverServer(str(path), {"Plugin.Activate": reply})
    await server.start()
    await remove_and_wait(path)
    assert b" 200 " in await request(path, "POST", "/Plugin.Activate")
    await server.stop()
    await asyncio.sleep(0.05)
    assert not path.exists()


async def test_router_listens_again(tmp_path: Path) -> None:
    path = tmp_path / "router.sock"
    router = ApiRouter(tmp_path / "weave.db", setup=IpamInit(seeds=(US,)))
    await router.start()
    server = ApiServer(router, str(path))
    await server.start()
    await remove_and_wait(path)
    assert b"200 OK" in await request(path, "POST", "/ip/c1")
    await server.stop()
    await router.stop()
    assert not path.exists()


async def test_proxy_listens_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_proxy(tmp_path, None):
        await remove_and_wait(tmp_path / "weave.sock")
        assert b"HTTP/1.1 5" in await request(tmp_path / "weave.sock", "GET", "/_ping")  # without Docker
    assert not (tmp_path / "weave.sock").exists()
    path = tmp_path / "beacon.sock"
    monkeypatch.setattr(listening, "PROXY_BEACON", str(path))
    beacon = open_beacon()
    serving = asyncio.create_task(beacon.serve(partial(announce, ["unix:///x"])))
    await remove_and_wait(path)
    reader, writer = await asyncio.open_unix_connection(str(path))
    assert await reader.read() == b"unix:///x\n"
    writer.close()
    await cancel(serving)
    beacon.close()


@pytest.mark.parametrize("restarts", [True, False])
async def test_container_restarts_for_a_directory_that_was_removed(
    restarts: bool, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    signals: list[int] = []
    monkeypatch.setattr(os, "kill", lambda _, number: signals.append(number))
    monkeypatch.setattr(socket_keeper, "_is_removed", lambda _: True)
    if restarts:
        monkeypatch.setenv(RESTARTED, "yes")

    async def listen() -> None:
        raise FileNotFoundError(2, "No such file or directory")

    task = asyncio.create_task(keep_socket("/run/nowhere/x.sock", listen))
    await until(lambda: caplog.messages)
    await asyncio.sleep(0.05)
    await cancel(task)
    assert signals == ([signal.SIGTERM] if restarts else [])
    assert len(caplog.messages) == 1 and "/run/nowhere was removed" in caplog.text
