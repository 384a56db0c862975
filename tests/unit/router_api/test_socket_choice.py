"""Clients find the control socket of a router that refuses changes over TCP."""

from __future__ import annotations

import asyncio
import socket
from contextlib import asynccontextmanager

import pytest

from tests.fakes.real_router import US, ApiRouter
from weave_cli.base.constants import STATE_DIRECTORY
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


@pytest.fixture(params=[_allocate_as_daemon, _allocate_as_command])
def allocate(request):
    return request.param


@asynccontextmanager
async def _router_at(path):
    """Run a router with this control socket, and yield its TCP address."""
    router = ApiRouter(path.with_name("weave.db"), setup=IpamInit(seeds=(US,)), changes=TcpChanges.NOBODY)
    await router.start()
    root_server = ApiServer(router, str(path))
    try:
        await root_server.start()
        yield f"127.0.0.1:{router.server.port}"
    finally:
        await root_server.stop()
        await router.stop()


def _leave_stale_socket(path):
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))


@pytest.mark.parametrize("was_killed", [False, True])
async def test_the_socket_opens_while_the_client_connects(tmp_path, monkeypatch, allocate, was_killed):
    path = tmp_path / "socket"
    hidden = tmp_path / "hidden"
    monkeypatch.setattr("weave_cli.router_api.transport.control_socket", lambda *_: str(path))
    if was_killed:
        _leave_stale_socket(path)
    connect = socket.socket.connect

    def reveal_socket_and_connect(sock, address):
        if sock.family == socket.AF_INET:
            hidden.replace(path)
        connect(sock, address)

    async with _router_at(hidden) as address:
        monkeypatch.setattr(socket.socket, "connect", reveal_socket_and_connect)
        assert str(await allocate(address)) == "10.32.0.1/12"


async def test_the_socket_of_a_killed_container_does_not_hide_the_service(tmp_path, monkeypatch, allocate):
    def locate(_address, directory=""):
        return str(tmp_path / ("volume" if directory == STATE_DIRECTORY else "run"))

    monkeypatch.setattr("weave_cli.router_api.transport.control_socket", locate)
    _leave_stale_socket(tmp_path / "volume")
    async with _router_at(tmp_path / "run") as address:
        assert str(await allocate(address)) == "10.32.0.1/12"
