"""The plugin creates the default network `weave` in Docker."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.router_api import FakeRouterApi, running_router
from tests.fakes.until import until
from weave_cli.plugin.docker_networks import DefaultNetwork
from weave_cli.router_api.aio import AsyncRouterClient


@dataclass
class Host:
    router: FakeRouterApi
    client: AsyncRouterClient
    engine: FakeEngine

    def default_network(self, *, wants_multicast_route: bool = True) -> DefaultNetwork:
        docker = FakeDocker(self.engine)
        return DefaultNetwork(docker, self.client, "weave", wants_multicast_route=wants_multicast_route)


@asynccontextmanager
async def running_host() -> AsyncIterator[Host]:
    engine = FakeEngine()
    engine.add_network_row("net", "weavemesh")
    async with running_router() as router, AsyncRouterClient(router.address) as client:
        yield Host(router, client, engine)


async def test_has_an_explicit_subnet_and_multicast() -> None:
    async with running_host() as host:
        task = asyncio.create_task(host.default_network().run())
        await until(lambda: len(host.engine.network_rows) == 2)
        row = host.engine.network_rows[1]
        assert (row["Name"], row["Driver"], row["IPAM"]["Driver"]) == ("weave", "weavemesh", "weavemesh")
        assert row["IPAM"]["Config"][0]["Subnet"] == "10.32.0.0/12"
        assert row["Options"] == {"works.weave.multicast": "true"}
        task.cancel()


async def test_has_no_option_without_multicast() -> None:
    async with running_host() as host:
        task = asyncio.create_task(host.default_network(wants_multicast_route=False).run())
        await until(lambda: len(host.engine.network_rows) == 2)
        assert host.engine.network_rows[1]["Options"] == {}
        task.cancel()


async def test_waits_for_the_router_and_is_recreated(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_host() as host:
        monkeypatch.setattr("weave_cli.plugin.docker_networks._RETRY_S", 0.05)
        await host.router.stop()
        network = host.default_network()
        task = asyncio.create_task(network.run())
        await until(lambda: "list networks" in host.engine.queries)
        await host.router.start()
        await until(lambda: len(host.engine.network_rows) == 2)
        host.engine.network_rows.pop()
        network.check_again()
        await until(lambda: len(host.engine.network_rows) == 2)
        task.cancel()


async def test_duplicate_is_removed() -> None:
    async with running_host() as host:
        for network_id in ("first", "second"):
            host.engine.add_network_row(network_id, "weavemesh")
            host.engine.network_rows[-1]["Name"] = "weave"
        task = asyncio.create_task(host.default_network().run())
        await until(lambda: [row["Id"] for row in host.engine.network_rows] == ["net", "first"])
        task.cancel()


async def test_is_created_after_an_internal_error() -> None:
    async with running_host() as host:
        network = host.default_network()
        rows, host.engine.network_rows = host.engine.network_rows, [{}]
        with pytest.raises(KeyError):
            await asyncio.wait_for(network.run(), 20)
        host.engine.network_rows = rows
        task = asyncio.create_task(network.run())  # as the supervisor does
        await until(lambda: len(host.engine.network_rows) == 2)
        task.cancel()


async def test_network_of_another_driver_is_reported_and_kept(caplog: pytest.LogCaptureFixture) -> None:
    async with running_host() as host:
        caplog.set_level(logging.ERROR)
        host.engine.add_network_row("weave", "overlay")
        task = asyncio.create_task(host.default_network().run())
        await until(lambda: caplog.records)
        assert "its driver is overlay, not weavemesh" in caplog.text
        assert len(host.engine.network_rows) == 2
        task.cancel()


async def test_removed_network_is_not_created_by_the_recheck(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weave_cli.plugin.docker_networks._RECHECK_S", 0.5)
    async with running_host() as host:
        task = asyncio.create_task(host.default_network().run())
        await until(lambda: len(host.engine.network_rows) == 2)
        host.engine.network_rows.pop()
        await asyncio.sleep(1)  # past the recheck
        assert len(host.engine.network_rows) == 1
        task.cancel()
