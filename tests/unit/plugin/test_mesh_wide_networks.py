"""The plugin creates and removes mesh-wide networks in Docker."""

from __future__ import annotations

import asyncio
from typing import Any, cast

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from weave_cli.plugin.docker_networks import MeshWideNetworks
from weave_cli.router_api.aio import AsyncRouterClient


class Engine(FakeEngine):
    def names(self) -> set[str]:
        return {network["Name"] for network in self.network_rows}


class Router:
    """A fake client that returns rows in the API's format."""

    def __init__(self) -> None:
        self.rows: list[dict[str, Any]] = []

    async def list_network_entries(self) -> list[dict[str, Any]]:
        return self.rows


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
    def __init__(self) -> None:
        self.engine, self.router = Engine(), Router()
        self.docker = FakeDocker(self.engine)
        self.shared = MeshWideNetworks(self.docker, cast(AsyncRouterClient, self.router))

    def sync(self) -> None:
        asyncio.run(self.shared.sync())


def test_networks_follow_the_routers_list() -> None:
    host = Host()
    host.router.rows = [row("shop")]
    host.sync()
    (network,) = host.engine.network_rows
    assert (network["Driver"], network["IPAM"]["Driver"]) == ("weave", "weave")
    assert network["Options"] == {"works.weave.multicast": "true", "works.weave.network": "name:shop"}
    assert network["Labels"]["works.weave.network"] == "shop"
    host.engine.queries.clear()
    host.sync()
    assert host.engine.queries == [], "nothing changed, so Docker is not called"
    host.router.rows = [row("shop", 2, removed=True)]
    host.sync()
    assert host.engine.network_rows == []


def test_foreign_network_of_the_same_name_is_kept() -> None:
    host = Host()
    host.engine.add_network_row("shop", "bridge")
    for rows in ([row("shop")], [row("shop", 2, removed=True)]):
        host.router.rows = rows
        host.sync()
        assert host.engine.names() == {"shop"}


def test_recreated_network_is_recreated_here() -> None:
    host = Host()
    host.router.rows = [row("shop")]
    host.sync()
    host.router.rows = [row("shop", 3, subnet="10.33.9.0/24")]
    for _ in range(2):
        host.sync()
    (network,) = host.engine.network_rows
    assert network["IPAM"]["Config"][0]["Subnet"] == "10.33.9.0/24"


def test_docker_is_checked_again_after_an_outage() -> None:
    host = Host()
    host.router.rows = [row("shop")]
    host.sync()
    host.engine.network_rows.clear()
    host.sync()
    assert host.engine.network_rows == []
    host.shared.check_again()
    host.sync()
    assert host.engine.names() == {"shop"}
