"""The plugin creates and removes mesh-wide networks in Docker."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any
from unittest.mock import patch

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.fake_router import FakeRouterApi, running_router
from tests.fakes.until import until
from tests.unit.plugin.network_rows import row
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.daemon.tasks import cancel
from weave_cli.engine.events import ContainerEvent
from weave_cli.plugin import shared_networks
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.shared_networks import SharedNetworks
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.shared_networks import decode_entries


class Host:
    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient) -> None:
        self.engine, self.router = FakeEngine(), router
        self.client = client
        self.journal = Journal(":memory:")
        self.start_plugin()

    def start_plugin(self) -> None:
        self.shared = SharedNetworks(FakeDocker(self.engine), self.client, self.journal, lambda: None)

    async def sync(self, entry: dict[str, Any]) -> None:
        """Synchronize while the router lists this one network."""
        self.copies = await self.shared.sync(decode_entries([entry]))

    def names(self) -> set[str]:
        return {network["Name"] for network in self.engine.network_rows}


def with_host(scenario: Callable[[Host], Awaitable[None]]) -> Callable[[], None]:
    async def run() -> None:
        async with running_router() as router, AsyncRouterClient(router.address) as client:
            host = Host(router, client)
            with closing(host.journal):
                await scenario(host)

    return lambda: asyncio.run(run())


@with_host
async def test_networks_follow_the_routers_list(host: Host) -> None:
    await host.sync(row("shop"))
    (network,) = host.engine.network_rows
    assert (network["Driver"], network["IPAM"]["Driver"]) == ("weave", "weave")
    assert network["Options"] == {"works.weave.multicast": "true", "works.weave.network": "name:shop"}
    assert network["Labels"]["works.weave.network"] == "shop"
    await host.sync(row("shop", 2, removed=True))
    assert host.engine.network_rows == []


@with_host
@pytest.mark.refrains("remove a duplicate network")
async def test_only_duplicates_with_our_label_are_removed(host: Host) -> None:
    await host.sync(row("shop"))
    for network_id in ("first", "second"):
        host.engine.add_network_row(network_id, "weave", name="shop")
    await host.sync(row("shop"))
    assert [network["Id"] for network in host.engine.network_rows] == ["first", "second"]


@with_host
@pytest.mark.refrains("create, replace or remove a shared network")
async def test_foreign_network_of_the_same_name_is_kept(host: Host) -> None:
    host.engine.add_network_row("shop", "bridge")
    for entry in (row("shop"), row("shop", 2, removed=True)):
        await host.sync(entry)
        assert host.names() == {"shop"}


@with_host
async def test_a_less_restricted_copy_refuses_containers_also_after_a_restart(host: Host) -> None:
    await host.sync(row("shop"))
    with patch(
        "weave_cli.plugin.shared_networks.remove_network", side_effect=DockerError("active endpoints")
    ):
        await host.sync(row("shop", 2, internal=True))
    assert (host.copies["shop"].state, host.copies["shop"].details) == ("failed", ("active endpoints",))
    host.start_plugin()
    with pytest.raises(UsageError, match="outdated definition"):
        host.shared.check_start("shop")
    await host.sync(row("shop", 3))
    host.shared.check_start("shop")


@with_host
async def test_a_network_that_the_router_does_not_know_is_kept(host: Host) -> None:
    await host.sync(row("shop"))
    await host.shared.sync([])
    assert host.names() == {"shop"}


@with_host
async def test_a_container_that_starts_slowly_is_reported(host: Host) -> None:
    name = "name-of-shop"  # as the fake calls the network of `member_of="shop"`
    host.router.answers["PUT /network-copies"] = (204, "")

    def list_reports() -> list[str]:
        return [body for request, body in host.router.asked if request == "PUT /network-copies"]

    await host.sync(row(name))
    web = host.engine.add_container("web", member_of="shop", address="10.33.1.2", is_being_started=True)
    host.shared._set_entries("1", decode_entries([row(name)]))
    tasks = [asyncio.create_task(host.shared.run())]
    await until(list_reports)
    assert "10.33.1.2" not in list_reports()[-1]

    web.status = "running"
    with patch.object(shared_networks, "_DEBOUNCE_S", 0):
        host.shared.on_event(ContainerEvent("start", web.id))
    await asyncio.wait_for(until(lambda: "10.33.1.2" in list_reports()[-1]), 30)
    await cancel(*tasks)
