"""The cleaner removes what Docker has forgotten, and reconnects containers without an interface."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.fake_router import FakeRouterApi, running_router
from tests.fakes.until import until
from tests.fakes.veth_pairs import FakeVethPairs
from weave_cli.addresses.table import AddressTable
from weave_cli.base.errors import DockerError
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_config import NetworkConfig, default_config
from weave_cli.plugin import lost_interfaces
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.orphans import Cleaner
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

DRIVERS = ("weavemesh", "weave")
ORPHAN_COUNTS = {"endpoints": 1, "addresses": 0, "devices": 1, "names": 1}


class Host:
    """A journal, a fake engine, a fake router, and the components that compare them."""

    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient, journal: Journal) -> None:
        self.router = router
        self.client = client
        self.journal = journal
        self.engine = FakeEngine()
        self.engine.add_network_row("net", "weavemesh")
        self.docker = FakeDocker(self.engine)
        self.links = FakeVethPairs()
        self.table = AddressTable()

    def cleaner(self, interval_s: float = 0.05) -> Cleaner:
        return Cleaner(
            self.docker,
            self.client,
            self.journal,
            self.table,
            self.links,
            drivers=DRIVERS,
            interval_s=interval_s,
        )


@pytest.fixture(autouse=True)
def reconnected(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The IDs of the containers that the plugin has asked Docker to connect again."""
    containers: list[str] = []
    monkeypatch.setattr(lost_interfaces, "reconnect", lambda _, lost, _name: containers.append(lost.id))
    return containers


def with_host(tmp_path: Path, scenario: Callable[[Host], Awaitable[None]]) -> None:
    async def run() -> None:
        journal = Journal(str(tmp_path / "plugin.db"))
        try:
            async with running_router() as router, AsyncRouterClient(router.address) as client:
                host = Host(router, client, journal)
                async with asyncio.timeout(20):
                    await scenario(host)
        finally:
            journal.close()

    asyncio.run(run())


async def start(cleaner: Cleaner) -> asyncio.Task[None]:
    task = asyncio.create_task(cleaner.run())
    cleaner.wake()
    return task


def test_checks_go_on_after_an_unexpected_error(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.links.devices.add("vethwllost")
        cleaner = host.cleaner()
        host.engine.on_read = Mock(side_effect=KeyError("a bug"))
        with pytest.raises(KeyError):
            await (await start(cleaner))
        host.engine.on_read = Mock()
        task = asyncio.create_task(cleaner.run())
        await until(lambda: not host.links.devices)
        task.cancel()

    with_host(tmp_path, scenario)


def test_orphans_are_counted_and_then_removed(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        alive, dead = host.engine.add("a", addresses={"net": "10.32.0.1"}).id, "d" * 64
        host.engine.stale_endpoints["net"] = {"ep-1": {"EndpointID": "stale"}}
        for endpoint in ("net-a", "stale", "gone"):
            host.journal.save_endpoint(endpoint, "net", "")
        host.links.created["net-a"] = "02:00:00:00:00:01"
        host.links.devices.add("vethwllost")
        host.router.add_name(alive, "10.32.0.7", "a.weave.local.")
        host.router.add_name(dead, "10.32.0.6", "d.weave.local.")
        cleaner = host.cleaner(interval_s=60)
        task = await start(cleaner)
        await until(lambda: cleaner._deadlines)
        nothing = dict.fromkeys(ORPHAN_COUNTS, 0)
        assert await cleaner.count_leaks({}) == {"suspected": ORPHAN_COUNTS, "removed": nothing}
        task.cancel()

        cleaner = host.cleaner()
        task = await start(cleaner)
        await until(lambda: len(host.router.names) == 1 and not cleaner._deadlines)
        assert await cleaner.count_leaks({}) == {"suspected": nothing, "removed": ORPHAN_COUNTS}
        assert host.links.devices == set() and host.links.deleted == ["gone"]
        assert host.journal.list_endpoints(is_gone=False) == ["net-a", "stale"]
        assert {record.container for record in await host.client.list_names()} == {alive}
        task.cancel()

    with_host(tmp_path, scenario)


def test_endpoints_of_running_containers_are_recorded_in_a_lost_journal(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        for network, driver in (("ours", "weavemesh"), ("other", "bridge")):
            host.engine.add_network_row(
                network, driver, address_driver="weavemesh", config=[{"Subnet": "10.32.0.0/24"}]
            )
        host.engine.add("db", addresses={"ours": "10.32.0.1", "other": "10.32.0.2"})
        task = await start(host.cleaner())
        await until(host.journal.list_endpoint_addresses)
        assert host.journal.list_endpoint_addresses() == [("ours-db", "10.32.0.1")]
        task.cancel()

    with_host(tmp_path, scenario)


def add_container_without_interface(host: Host) -> str:
    host.table.networks = {"net"}
    host.journal.save_endpoint("net-a", "net", "10.32.0.1/12")  # this machine has no such interface
    return host.engine.add("a", addresses={"net": "10.32.0.1"}).id


@pytest.mark.parametrize(
    "owner", ["", "10.32.0.1", "attached"], ids=["free", "claimed by launch", "given to another container"]
)
def test_container_without_its_interface_is_reconnected_although_its_address_is_back(
    tmp_path: Path, reconnected: list[str], owner: str
) -> None:
    async def scenario(host: Host) -> None:
        container = add_container_without_interface(host)
        if owner:
            host.router.owned[owner] = [parse_cidr("10.32.0.1/12")]
        task = await start(host.cleaner())
        await until(lambda: set(reconnected) == {container})
        task.cancel()

    with_host(tmp_path, scenario)


def test_container_is_reconnected_only_once_the_router_allocates(
    tmp_path: Path, reconnected: list[str]
) -> None:
    async def scenario(host: Host) -> None:
        container = add_container_without_interface(host)
        for state, expected in ((AllocatorState.UNAVAILABLE, []), (AllocatorState.READY, [container])):
            host.router.allocator_state = state
            await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal, host.table)
            assert reconnected == expected

    with_host(tmp_path, scenario)


def test_failed_reconnection_is_retried_until_it_succeeds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = Mock(side_effect=[DockerError("no address"), DockerError("no address"), None])
    monkeypatch.setattr(lost_interfaces, "reconnect", connect)
    monkeypatch.setattr(lost_interfaces, "finish_reconnect", connect)

    async def scenario(host: Host) -> None:
        host.journal.save_fact("unrelated", "no")
        container = add_container_without_interface(host)
        for _ in range(4):
            await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal, host.table)
            host.journal.mark_endpoint_gone("net-a")
        assert [call.args[1].id for call in connect.call_args_list] == [container] * 3
        assert host.journal.list_facts("") == [("unrelated", "no")]

    with_host(tmp_path, scenario)


@pytest.mark.refrains("reconnect a running container")
def test_starting_container_is_not_reconnected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reconnected: list[str]
) -> None:
    """Its interface is created while Docker lists the containers."""

    async def scenario(host: Host) -> None:
        add_container_without_interface(host)
        monkeypatch.setattr(lost_interfaces, "is_link_present", lambda _: bool(host.engine.queries))
        await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal, host.table)
        assert "list containers" in host.engine.queries and reconnected == []

    with_host(tmp_path, scenario)


@pytest.mark.refrains("remove leftovers")
def test_nothing_is_removed_while_docker_is_unavailable(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.journal.save_endpoint("gone", "net", "")
        cleaner = host.cleaner()
        host.docker.is_away = True
        task = await start(cleaner)
        await asyncio.sleep(0.2)
        assert host.links.deleted == []
        host.docker.is_away = False
        cleaner.wake()
        await until(lambda: host.links.deleted == ["gone"])
        task.cancel()

    with_host(tmp_path, scenario)


def test_an_option_that_an_earlier_release_ignored_is_recorded(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.engine.add_network_row("shop", "weave", options={"works.weave.multicast-fallback": "true"})
        host.journal.save_network("shop", NetworkConfig(driver="weave", isolated_network="shop"))
        task = await start(host.cleaner())
        await until(lambda: host.journal.find_network("shop").has_multicast_fallback)
        task.cancel()

    with_host(tmp_path, scenario)


def test_options_of_networks_created_elsewhere_are_recorded(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.engine.add_network_row("far", "weave", options={"works.weave.multicast": ""})
        host.engine.add_network_row("odd", "weave", options={"works.weave.multicast": "perhaps"})
        task = await start(host.cleaner())
        await until(lambda: host.journal.find_network("odd") is not None)
        assert host.journal.find_network("far") == NetworkConfig(
            driver="weave", has_multicast=True, isolated_network="far"
        )
        assert host.journal.find_network("odd") == NetworkConfig(driver="weave", isolated_network="odd")
        task.cancel()

    with_host(tmp_path, scenario)


def test_options_are_read_when_a_container_connects(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.engine.add_network_row("far", "weave", options={"works.weave.isolated": "false"})
        host.journal.save_network("far", default_config("weave", "far"))
        cleaner = host.cleaner()
        host.docker.is_away = True
        await cleaner.refresh_options()
        assert host.journal.find_network("far") == default_config("weave", "far")
        host.docker.is_away = False
        await cleaner.refresh_options()
        assert host.journal.find_network("far") == NetworkConfig(driver="weave")

    with_host(tmp_path, scenario)
