"""Clients that connect while the router opens its listeners."""

from __future__ import annotations

import asyncio
import socket

import pytest

from tests.fakes.api_router import US, ApiRouter
from weave_cli.base.control_socket import TcpChanges
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.http.server import ApiServer
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterClient


async def _allocate_as_daemon(address):
    async with AsyncRouterClient(address) as client:
        return await client.allocate()


async def _allocate_as_command(address):
    return await asyncio.to_thread(RouterClient(address).allocate, ident="c1")


@pytest.mark.parametrize("allocate", [_allocate_as_daemon, _allocate_as_command])
@pytest.mark.parametrize("was_killed", [False, True])
async def test_a_change_uses_the_socket_that_opens_while_the_client_connects(
    tmp_path, monkeypatch, allocate, was_killed
):
    path = tmp_path / "socket"
    hidden = tmp_path / "hidden"
    monkeypatch.setattr("weave_cli.router_api.transport.control_socket", lambda *_: str(path))
    if was_killed:
        with socket.socket(socket.AF_UNIX) as stale:
            stale.bind(str(path))
    connect = socket.socket.connect

    def reveal_socket_and_connect(sock, address):
        if sock.family == socket.AF_INET:
            hidden.replace(path)
        connect(sock, address)

    router = ApiRouter(tmp_path / "weave.db", setup=IpamInit(seeds=(US,)), changes=TcpChanges.NOBODY)
    await router.start()
    root_server = ApiServer(router, str(hidden))
    await root_server.start()
    monkeypatch.setattr(socket.socket, "connect", reveal_socket_and_connect)
    try:
        assert str(await allocate(f"127.0.0.1:{router.server.port}")) == "10.32.0.1/12"
    finally:
        await root_server.stop()
        await router.stop()
