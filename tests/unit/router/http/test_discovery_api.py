"""Discovery's subset of Docker's API, on a real socket."""

from __future__ import annotations

import asyncio
import json
import tempfile
from pathlib import Path
from unittest.mock import AsyncMock

import aiohttp
import pytest

from tests.fakes.records import make_record
from weave_cli.host.system import socket_handover
from weave_cli.router.discovery.catalog import Container
from weave_cli.router.http.discovery_server import DiscoveryServer
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.discovery import ContainerDetails


def make_containers(**healths):
    return {
        name: Container(
            id=name,
            name=f"{name}.host1",
            host="host1",
            record=make_record(name, health=Health(health)),
            details=ContainerDetails(labels={"role": name}),
        )
        for name, health in healths.items()
    }


def with_server(scenario):
    async def run(root):
        server = DiscoveryServer("shop", AsyncMock(), root)
        await server.start()
        connector = aiohttp.UnixConnector(f"{root}/shop/docker.sock")
        try:
            async with (
                asyncio.timeout(30),
                aiohttp.ClientSession("http://docker", connector=connector) as client,
            ):
                await scenario(server, client)
        finally:
            if server.is_listening:
                await server.stop()

    with tempfile.TemporaryDirectory() as root:
        asyncio.run(run(Path(root)))


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"label": {"role=api": True, "works.weave.host": True}}, ["api"]),
        ({"label": ["role=api", "role=db"]}, []),
        ({"name": ["^/db", "^api.host1$"], "network": ["shop"]}, ["api", "db"]),
        ({"status": ["paused"], "health": ["unhealthy"]}, ["db"]),
    ],
)
def test_filters(filters, expected):
    async def scenario(server, client):
        server.update(make_containers(api="healthy", db="paused"))
        response = await client.get("/v1.24/containers/json", params={"filters": json.dumps(filters)})
        assert [row["Id"] for row in await response.json()] == expected

    with_server(scenario)


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("POST /containers/create", 403),
        ("DELETE /networks/shop", 403),
        ("GET /containers/api/logs", 403),
        ("GET /containers/db/json", 404),
        ("GET /networks/bridge", 404),
        ("GET /containers/json?filters=[", 400),
        ('GET /containers/json?filters={"volume":["a"]}', 400),
        ('GET /containers/json?filters={"name":["a.*"]}', 400),
        ("GET /events?until=5", 400),
    ],
)
def test_errors_have_dockers_format(line, status):
    async def scenario(server, client):
        server.update(make_containers(api="none"))
        response = await client.request(*line.split())
        assert (response.status, list(await response.json())) == (status, ["message"])
        assert response.headers["Content-Type"] == "application/json"

    with_server(scenario)


def test_events_include_a_change_just_before_the_request(monkeypatch):
    monkeypatch.setattr("weave_cli.router.http.discovery_api._REPLAY_S", 60)

    async def scenario(server, client):
        server.update({})
        server.update(make_containers(api="starting"))
        async with client.get('/events?filters={"type":["container"]}') as response:
            server.update(make_containers(api="healthy"))
            server.update({})
            for action in ("start", "health_status: healthy", "die"):
                assert json.loads(await response.content.readline())["Action"] == action

    with_server(scenario)


def test_no_partial_list_at_start_or_stop(monkeypatch):
    monkeypatch.setattr("weave_cli.router.http.discovery_api._READY_TIMEOUT_S", 0.01)
    monkeypatch.setattr("weave_cli.router.http.discovery_api._QUIET_S", 3)

    async def scenario(server, client):
        assert (await client.get("/containers/json")).status == 503
        server.update(make_containers(api="none"))
        assert (await client.get("/containers/json")).status == 200
        stopping = asyncio.create_task(server.stop())
        while (await client.get("/containers/json")).status != 503:
            pass
        assert (await client.get("/containers/api/json")).status == 200
        await stopping

    with_server(scenario)


@pytest.mark.parametrize(("agent", "count"), [("Traefik 3.7.0", 1), ("Docker-Client/28.5", 50)])
def test_traefik_gets_one_event_for_a_burst(agent, count):
    async def scenario(server, client):
        server.update(make_containers(**{f"c{number}": "none" for number in range(50)}))
        async with client.get("/events", headers={"User-Agent": agent}) as response:
            server.update({})
            for _ in range(count):
                assert json.loads(await response.content.readline())["Action"] == "die"
            await client.get("/containers/json")
            server.update(make_containers(api="none"))
            assert json.loads(await response.content.readline())["Action"] == "start"

    with_server(scenario)


async def test_request_waits_for_the_next_router(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(socket_handover, "_PATH", "handover.sock")
    old, new = (DiscoveryServer("shop", AsyncMock(), Path("root")) for _ in range(2))
    await old.start()
    with socket_handover.serve_handover():
        await old.stop()
        reader, writer = await asyncio.open_unix_connection("root/shop/docker.sock")
        writer.write(b"GET /containers/json HTTP/1.0\r\n\r\n")
        await new.start()
    new.update(make_containers(api="none"))
    assert b"api.host1" in await reader.read()
    writer.close()
    await new.stop()
