"""Addresses stay with stopped containers, and configured ones are held before the first start."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_engine import FakeContainer, FakeDocker, FakeEngine
from tests.fakes.router_api import FakeRouterApi, running_router
from tests.fakes.until import until
from weave_cli.engine.events import ContainerEvent, NetworkEvent
from weave_cli.net.addresses import Range, parse_address, parse_cidr
from weave_cli.plugin.ipam import address_keeper
from weave_cli.plugin.ipam.address_keeper import AddressKeeper
from weave_cli.plugin.ipam.allocations import ReleaseQueue
from weave_cli.plugin.journal import Journal
from weave_cli.router_api.aio import AsyncRouterClient

WEB = parse_address("10.32.0.1")


class Host:
    """A running keeper with a fake engine and a fake router."""

    def __init__(
        self, router: FakeRouterApi, client: AsyncRouterClient, journal: Journal, interval_s: float
    ) -> None:
        self.router = router
        self.journal = journal
        self.engine = FakeEngine()
        self.engine.add_network_row("net", "weavemesh", config=[{"Subnet": "10.32.0.0/24"}])
        self.engine.add_network_row("docker", "bridge", config=[{"Subnet": "10.32.0.0/24"}])
        self.releases = ReleaseQueue(client, journal)
        self.keeper = AddressKeeper(
            FakeDocker(self.engine), journal, self.releases, drivers=("weavemesh",), interval_s=interval_s
        )

    def run(self, name: str, address: str) -> FakeContainer:
        """Simulate a container that Docker has started."""
        self.journal.save_address(parse_address(address), 24)
        self.router.owned[address] = [parse_cidr(f"{address}/24")]
        container = self.engine.add(name, addresses={"net": address})
        self.send_event("start", container)
        return container

    def send_event(self, action: str, container: FakeContainer) -> None:
        self.keeper.on_event(ContainerEvent(action=action, container_id=container.id))

    async def wait_until_recorded(self, container: FakeContainer) -> None:
        await until(lambda: container.id in {e.container for e in self.journal.list_container_addresses()})

    def kept(self) -> list[int]:
        return [entry.address for entry in self.journal.list_kept()]


def with_host(
    tmp_path: Path, scenario: Callable[[Host], Awaitable[None]], *, interval_s: float = 0.2
) -> None:
    async def run() -> None:
        journal = Journal(str(tmp_path / "plugin.db"))
        try:
            async with running_router() as router, AsyncRouterClient(router.address) as client:
                host = Host(router, client, journal, interval_s)
                task = asyncio.create_task(host.keeper.run())
                async with asyncio.timeout(20):
                    await scenario(host)
                    await host.releases.close()
                task.cancel()
        finally:
            journal.close()

    asyncio.run(run())


def test_address_is_kept_until_its_container_is_removed(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        assert host.keeper.keep(WEB)
        host.keeper.resync()
        host.send_event("disconnect", web)
        await asyncio.sleep(0.05)
        assert host.kept() == [WEB] and host.journal.list_held() == []
        assert list(host.router.owned) == ["10.32.0.1"]
        del host.engine.containers[web.name]
        host.send_event("destroy", web)
        await until(lambda: not host.router.owned and not host.kept())
        assert not host.keeper.keep(WEB)

    with_host(tmp_path, scenario)


def test_address_from_a_connect_is_known_although_docker_lists_it_late(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(host: Host) -> None:
        web = host.engine.add("web")

        def finish_connecting(_client: object, _container: str) -> None:
            web.addresses["net"] = "10.32.0.1"

        monkeypatch.setattr(address_keeper, "inspect_container", finish_connecting)
        host.keeper.on_event(NetworkEvent("connect", "net", "weavemesh", web.id))
        await host.wait_until_recorded(web)

    with_host(tmp_path, scenario, interval_s=60)


def test_addresses_are_recorded_while_a_claim_waits_for_another_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(host: Host) -> None:
        is_requested, is_granted = asyncio.Event(), asyncio.Event()

        async def hold_slowly(_cidr: object, *, is_configured: bool) -> bool:
            is_requested.set()
            return await is_granted.wait()

        monkeypatch.setattr(host.keeper, "_hold", hold_slowly)
        db = host.engine.add("db", is_running=False, addresses={"net": ""}, configured={"net": "10.32.0.9"})
        host.send_event("create", db)
        await is_requested.wait()
        await host.wait_until_recorded(host.run("web", "10.32.0.1"))
        is_granted.set()
        await until(lambda: host.kept() == [parse_address("10.32.0.9")])

    with_host(tmp_path, scenario, interval_s=60)


def test_removed_container_is_noticed_without_an_event(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        assert host.keeper.keep(WEB)
        del host.engine.containers[web.name]
        await until(lambda: not host.router.owned and not host.kept())

    with_host(tmp_path, scenario)


def test_address_that_another_host_has_taken_is_not_taken_back(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        assert host.keeper.keep(WEB)
        await host.releases.wait_until_released(WEB)
        host.router.owned.clear()
        await asyncio.sleep(0.5)
        assert not host.router.owned
        host.keeper.resync()
        await until(lambda: list(host.router.owned) == ["10.32.0.1"])

    with_host(tmp_path, scenario)


def test_a_start_that_fails_does_not_change_the_last_address(tmp_path: Path) -> None:
    """The start got a different address on this network, and failed on the next network."""

    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        assert host.keeper.keep(WEB)
        web.is_being_started, web.addresses = True, {"net": "10.32.0.7"}
        host.send_event("connect", web)
        host.keeper.resync()
        await asyncio.sleep(0.5)
        assert not host.keeper.keep(parse_address("10.32.0.7")), "it has no owner"
        assert host.kept() == [WEB]

    with_host(tmp_path, scenario)


def test_configured_address_is_held_before_the_first_start(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        options: dict[str, Any] = {"is_running": False, "addresses": {"net": "", "docker": ""}}
        db = host.engine.add("db", **options, configured={"net": "10.32.0.9", "docker": "10.32.0.10"})
        host.send_event("create", db)
        await host.keeper.wait_for_reservations()
        assert list(host.router.owned) == ["10.32.0.9"]
        assert host.kept() == [parse_address("10.32.0.9")]
        assert not host.keeper.release_spare(Range(WEB, WEB + 250))

    with_host(tmp_path, scenario)


def test_configured_address_of_another_host_is_not_held(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.router.foreign[parse_address("10.32.0.9")] = "host2"
        db = host.engine.add("db", is_running=False, addresses={"net": ""}, configured={"net": "10.32.0.9"})
        host.send_event("create", db)
        await host.keeper.wait_for_reservations()
        assert host.kept() == [] and host.router.owned == {}

    with_host(tmp_path, scenario)


def test_only_some_addresses_are_kept_and_none_when_others_need_them(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        for number in range(1, 20):
            web = host.run(f"web{number}", f"10.32.0.{number}")
            await host.wait_until_recorded(web)
            web.is_running = False
            assert host.keeper.keep(WEB + number - 1)
        # 1/16 of a subnet with 256 addresses.
        await until(lambda: len(host.router.owned) == len(host.kept()) == 16)
        assert host.kept() == [WEB + number for number in range(3, 19)]
        assert host.keeper.release_spare(Range(WEB, WEB + 250))
        await until(lambda: not host.router.owned and not host.kept())

    with_host(tmp_path, scenario)


def test_kept_addresses_are_claimed_again_after_the_router_lost_its_data(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        host.keeper.keep(WEB)
        host.router.owned.clear()
        host.keeper.resync()
        await until(lambda: list(host.router.owned) == ["10.32.0.1"])

    with_host(tmp_path, scenario)


def test_addresses_stay_kept_while_the_router_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a restart of the engine, the plugin may be up before the router."""
    monkeypatch.setattr("weave_cli.plugin.ipam.address_keeper._RETRY_S", 0.1)

    async def scenario(host: Host) -> None:
        web = host.run("web", "10.32.0.1")
        await host.wait_until_recorded(web)
        web.is_running = False
        assert host.keeper.keep(WEB)
        await host.releases.wait_until_released(WEB)
        await host.router.stop()
        host.router.owned.clear()
        host.keeper.resync()
        await asyncio.sleep(0.5)
        assert host.kept() == [WEB]
        await host.router.start()
        await until(lambda: list(host.router.owned) == ["10.32.0.1"])

    with_host(tmp_path, scenario)


def test_address_of_an_unreachable_host_does_not_delay_others(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.router.foreign[parse_address("10.32.0.9")] = "host2"
        db = host.engine.add("db", is_running=False, addresses={"net": ""}, configured={"net": "10.32.0.9"})
        host.send_event("create", db)
        await host.keeper.wait_for_reservations()
        request_count = len(host.router.requests)
        for _ in range(3):
            host.send_event("create", host.engine.add("web", is_running=False, addresses={"net": ""}))
            await host.keeper.wait_for_reservations()
        assert host.router.requests[request_count:] == []

    with_host(tmp_path, scenario, interval_s=60)


def test_addresses_of_running_containers_are_recorded_again_in_a_lost_journal(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.router.owned["10.32.0.1"] = [parse_cidr("10.32.0.1/24")]
        db = host.engine.add("db", addresses={"net": "10.32.0.1"}, configured={"net": "10.32.0.1"})
        host.keeper.resync()
        await host.wait_until_recorded(db)
        await until(lambda: host.journal.find_serial(WEB) is not None)
        assert host.kept() == [], "other hosts may take kept ones"
        assert host.journal.list_endpoints_at(WEB) == ["net-db"]

    with_host(tmp_path, scenario)
