"""The plugin and a router exchange networks and their states over the real API. Only Docker is a fake."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.until import until
from weave_cli.daemon.tasks import cancel
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.shared_networks import SharedNetworks
from weave_cli.router.assembly import Router
from weave_cli.router.options import parse_options
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.endpoints import create_network, remove_network
from weave_cli.router_api.network_calls import list_host_copies
from weave_cli.router_api.shared_networks import NetworkRequest


@asynccontextmanager
async def running_router(directory: Path) -> AsyncIterator[AsyncRouterClient]:
    """A router with its API and its networks, but without a data path."""
    options = [
        f"--state-dir={directory}",
        "--http-addr=127.0.0.1:0",
        "--no-dns",
        "--ipalloc-range=10.32.0.0/12",
    ]
    router = Router(parse_options(options))
    server = router._api.servers[0]
    await server.start()
    router._shared_networks.start()
    try:
        async with AsyncRouterClient(f"127.0.0.1:{server.port}") as client:
            yield client
    finally:
        await router.stop()


@asynccontextmanager
async def running_plugin(engine: FakeEngine, client: AsyncRouterClient) -> AsyncIterator[None]:
    with closing(Journal(":memory:")) as journal:
        shared = SharedNetworks(FakeDocker(engine), client, journal, lambda: None)
        tasks = [asyncio.create_task(shared.watch()), asyncio.create_task(shared.run())]
        try:
            yield
        finally:
            await cancel(*tasks)


async def read_state(client: AsyncRouterClient, network: str) -> str:
    (host,) = await client.send(list_host_copies(network, is_local=True))
    return host["state"]


def list_names(engine: FakeEngine) -> set[str]:
    return {row["Name"] for row in engine.network_rows}


async def test_networks_reach_docker_and_their_states_come_back(tmp_path: Path) -> None:
    engine = FakeEngine()
    engine.add_network_row("blog", "bridge")
    async with running_router(tmp_path) as client:
        await client.send(create_network("blog", NetworkRequest(subnet="10.40.1.0/24")))
        assert await read_state(client, "blog") == "no-plugin"
        async with running_plugin(engine, client):
            await client.send(create_network("shop", NetworkRequest(subnet="10.40.2.0/24")))
            await until(lambda: "shop" in list_names(engine))
            assert await read_state(client, "shop") == "ready"
            assert await read_state(client, "blog") == "name-taken"

            await client.send(remove_network("shop"))
            await until(lambda: list_names(engine) == {"blog"})
