"""The plugin creates and removes mesh-wide networks in Docker."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.router_api import FakeRouterApi, running_router
from weave_cli.plugin.docker_networks import MeshWideNetworks
from weave_cli.router_api.aio import AsyncRouterClient


def row(name: str, version: int = 1, **changes: Any) -> dict[str, Any]:
    return {
        "name": name,
        "key": f"name:{name}",
        "version": version,
        "subnet": "10.33.1.0/24",
        "options": {"works.weave.multicast": "true"},
        "internal": False,
        "removed": False,
        "hosts": [],
        **changes,
    }


class Host:
    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient) -> None:
        self.engine, self.router = FakeEngine(), router
        self.shared = MeshWideNetworks(FakeDocker(self.engine), client)

    async def sync(self, entry: dict[str, Any]) -> None:
        """Synchronize while the router lists this one network."""
        self.router.answers["GET /network"] = (200, json.dumps([entry]))
        await self.shared.sync()

    def names(self) -> set[str]:
        return {network["Name"] for network in self.engine.network_rows}


def with_host(scenario: Callable[[Host], Awaitable[None]]) -> Callable[[], None]:
    async def run() -> None:
        async with running_router() as router, AsyncRouterClient(router.address) as client:
            await scenario(Host(router, client))

    return lambda: asyncio.run(run())


@with_host
async def test_networks_follow_the_routers_list(host: Host) -> None:
    await host.sync(row("shop"))
    (network,) = host.engine.network_rows
    assert (network["Driver"], network["IPAM"]["Driver"]) == ("weave", "weave")
    assert network["Options"] == {"works.weave.multicast": "true", "works.weave.network": "name:shop"}
    assert network["Labels"]["works.weave.network"] == "shop"
    host.engine.queries.clear()
    await host.sync(row("shop"))
    assert host.engine.queries == [], "nothing changed, so Docker is not called"
    await host.sync(row("shop", 2, removed=True))
    assert host.engine.network_rows == []


@with_host
async def test_foreign_network_of_the_same_name_is_kept(host: Host) -> None:
    host.engine.add_network_row("shop", "bridge")
    for entry in (row("shop"), row("shop", 2, removed=True)):
        await host.sync(entry)
        assert host.names() == {"shop"}


@with_host
async def test_recreated_network_is_recreated_here(host: Host) -> None:
    await host.sync(row("shop"))
    for _ in range(2):
        await host.sync(row("shop", 3, subnet="10.33.9.0/24"))
    (network,) = host.engine.network_rows
    assert network["IPAM"]["Config"][0]["Subnet"] == "10.33.9.0/24"


@with_host
async def test_docker_is_checked_again_after_an_outage(host: Host) -> None:
    await host.sync(row("shop"))
    host.engine.network_rows.clear()
    await host.sync(row("shop"))
    assert host.engine.network_rows == []
    host.shared.check_again()
    await host.sync(row("shop"))
    assert host.names() == {"shop"}
