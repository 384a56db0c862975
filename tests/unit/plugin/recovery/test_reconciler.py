"""The reconciler removes what Docker has forgotten, and restores what the router has lost."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.router_api import FakeRouterApi, running_router
from tests.fakes.until import until
from tests.fakes.veth_pairs import FakeVethPairs
from weave_cli.base.errors import DockerError
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.plugin.ipam.address_keeper import AddressKeeper
from weave_cli.plugin.ipam.allocations import ReleaseQueue
from weave_cli.plugin.journal import ContainerAddress, Journal
from weave_cli.plugin.network_config import NetworkConfig, default_config
from weave_cli.plugin.recovery import lost_interfaces
from weave_cli.plugin.recovery.orphans import LeakCounter
from weave_cli.plugin.recovery.reconciler import Reconciler, UnrecordedEndpoints
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

DRIVERS = ("weavemesh", "weave")
ORPHAN_COUNTS = {"endpoints": 0, "addresses": 2, "devices": 1, "names": 1}
LIVE, DEAD = parse_address("10.32.0.1"), parse_address("10.32.0.2")


class NoUnrecordedEndpoints(UnrecordedEndpoints):
    """Does not read the interfaces of the host that runs the tests."""

    def __init__(self) -> None:
        self._entries = {}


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
        self.leaks = LeakCounter()
        self.releases = ReleaseQueue(client, journal)
        self.keeper = AddressKeeper(self.docker, journal, self.releases, drivers=DRIVERS)

    def allocate(self, address: int) -> None:
        text = f"10.32.0.{address & 255}"
        self.journal.save_address(address, 12)
        self.router.owned[text] = [parse_cidr(f"{text}/12")]

    def reconciler(self, interval_s: float = 0.05) -> Reconciler:
        return Reconciler(
            self.docker,
            self.client,
            self.journal,
            self.releases,
            self.keeper,
            self.links,
            self.leaks,
            drivers=DRIVERS,
            unrecorded=NoUnrecordedEndpoints(),
            interval_s=interval_s,
        )


@pytest.fixture(autouse=True)
def reconnected(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The IDs of the containers that the plugin has asked Docker to connect again."""
    containers: list[str] = []
    monkeypatch.setattr(lost_interfaces, "reconnect", lambda _, lost, _name: containers.append(lost.id))
    return containers


def leak_counts(host: Host) -> Any:
    """The counts that `weave status` shows."""
    return host.leaks.to_json()


def with_host(tmp_path: Path, scenario: Callable[[Host], Awaitable[None]]) -> None:
    async def run() -> None:
        journal = Journal(str(tmp_path / "plugin.db"))
        try:
            async with running_router() as router, AsyncRouterClient(router.address) as client:
                host = Host(router, client, journal)
                task = asyncio.create_task(host.releases.run())
                async with asyncio.timeout(20):
                    await scenario(host)
                task.cancel()
        finally:
            journal.close()

    asyncio.run(run())


async def start(reconciler: Reconciler) -> asyncio.Task[None]:
    task = asyncio.create_task(reconciler.run())
    reconciler.wake()
    return task


def test_addresses_and_endpoints_unknown_to_docker_are_released(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.allocate(LIVE)
        host.allocate(DEAD)
        host.router.owned["by hand"] = [parse_cidr("10.32.0.3/12")]
        host.engine.add("a", addresses={"net": "10.32.0.1"})
        host.journal.save_endpoint("net-a", "net", "10.32.0.1/12")
        host.journal.save_endpoint("net-gone", "net", "10.32.0.2/12")
        task = await start(host.reconciler())
        await until(lambda: "10.32.0.2" not in host.router.owned)
        await until(lambda: host.links.deleted == ["net-gone"])
        assert sorted(host.router.owned) == ["10.32.0.1", "by hand"]
        assert host.journal.list_endpoints(is_gone=False) == ["net-a"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_orphans_are_counted_and_then_removed(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        alive, dead = host.engine.add("a", addresses={"net": "10.32.0.1"}).id, "d" * 64
        host.allocate(LIVE)
        host.journal.save_endpoint("net-a", "net", "10.32.0.1/12")
        host.links.created["net-a"] = "02:00:00:00:00:01"
        host.links.devices.add("vethwllost")
        host.router.owned |= {
            "10.32.0.9": [parse_cidr("10.32.0.9/12")],  # the plugin died before recording it
            "weave:expose": [parse_cidr("10.32.0.8/12")],
            alive: [parse_cidr("10.32.0.7/12")],
            dead: [parse_cidr("10.32.0.6/12")],
        }
        host.router.add_name(alive, "10.32.0.7", "a.weave.local.")
        host.router.add_name(dead, "10.32.0.6", "d.weave.local.")
        reconciler = host.reconciler(interval_s=0.5)
        task = await start(reconciler)
        await until(lambda: leak_counts(host)["suspected"] == ORPHAN_COUNTS)
        assert len(host.router.owned) == 5
        await until(lambda: leak_counts(host)["removed"] == ORPHAN_COUNTS)
        await until(lambda: sorted(host.router.owned) == sorted(["10.32.0.1", "weave:expose", alive]))
        assert host.links.devices == set() and "net-a" in host.links.created
        assert {record.container for record in await host.client.list_names()} == {alive}
        assert sum(leak_counts(host)["suspected"].values()) == 0
        task.cancel()

    with_host(tmp_path, scenario)


def test_an_unrecorded_address_of_a_stopped_container_is_kept_for_it(tmp_path: Path) -> None:
    """The router refused its claim, and has got it back since."""

    async def scenario(host: Host) -> None:
        entry = ContainerAddress("stopped", "net", LIVE, 12, is_configured=False)
        host.journal.save_container("stopped", [entry])
        for address in ("10.32.0.1", "10.32.0.2"):
            host.router.owned[address] = [parse_cidr(f"{address}/12")]
        task = await start(host.reconciler())
        await until(lambda: "10.32.0.2" not in host.router.owned)
        assert [kept.address for kept in host.journal.list_kept()] == [LIVE]
        assert list(host.router.owned) == ["10.32.0.1"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_unrecorded_addresses_are_kept_in_a_swarm(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.engine.info["Swarm"] = {"LocalNodeState": "active"}
        host.router.owned["10.32.0.9"] = [parse_cidr("10.32.0.9/12")]
        host.allocate(DEAD)
        task = await start(host.reconciler())
        await until(lambda: list(host.router.owned) == ["10.32.0.9"])
        task.cancel()

    with_host(tmp_path, scenario)


def test_addresses_of_networks_and_stale_endpoints_are_in_use(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        for address in (1, 2, 3):
            host.allocate(parse_address(f"10.32.0.{address}"))
        config = [
            {"Subnet": "10.32.0.0/12", "Gateway": "10.32.0.1", "AuxiliaryAddresses": {"x": "10.32.0.2"}}
        ]
        host.engine.add_network_row("own", "bridge", address_driver="weavemesh", config=config)
        host.engine.stale_endpoints["net"] = {"ep-1": {"EndpointID": "e1", "IPv4Address": "10.32.0.3/12"}}
        host.journal.save_endpoint("e1", "net", "")
        host.allocate(parse_address("10.32.0.4"))
        task = await start(host.reconciler())
        await until(lambda: "10.32.0.4" not in host.router.owned)
        assert sorted(host.router.owned) == ["10.32.0.1", "10.32.0.2", "10.32.0.3"]
        assert host.journal.list_endpoints(is_gone=False) == ["e1"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_address_reassigned_between_checks_is_kept(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.allocate(DEAD)
        host.allocate(parse_address("10.32.0.7"))
        reconciler = host.reconciler(interval_s=0.3)
        task = await start(reconciler)
        await until(lambda: "list containers" in host.engine.queries)
        host.journal.save_address(DEAD, 12)  # released, and allocated to a starting container
        await until(lambda: "10.32.0.7" not in host.router.owned)
        assert list(host.router.owned) == ["10.32.0.2"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_address_reassigned_during_a_check_is_kept(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.allocate(DEAD)
        host.allocate(parse_address("10.32.0.7"))
        real_call = host.docker.call

        async def call(function: Any, *arguments: Any, **options: Any) -> Any:
            result = await real_call(function, *arguments, **options)
            if host.engine.queries.count("list containers") == 2:
                host.journal.save_address(DEAD, 12)  # claimed with --ip while Docker responded
            return result

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(host.docker, "call", call)
            task = await start(host.reconciler())
            await until(lambda: "10.32.0.7" not in host.router.owned)
        assert list(host.router.owned) == ["10.32.0.2"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_address_lost_by_the_router_is_claimed_again(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.allocate(LIVE)
        host.engine.add("a", addresses={"net": "10.32.0.1"})
        host.router.owned.clear()
        reconciler = host.reconciler(interval_s=60)
        task = await start(reconciler)
        await until(lambda: list(host.router.owned) == ["10.32.0.1"])
        host.router.owned.clear()
        reconciler.wake()  # does not wait for the next scheduled check
        await until(lambda: list(host.router.owned) == ["10.32.0.1"])
        task.cancel()

    with_host(tmp_path, scenario)


def add_container_without_interface(host: Host) -> str:
    host.journal.save_address(LIVE, 12)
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
        task = await start(host.reconciler())
        await until(lambda: set(reconnected) == {container})
        assert list(host.router.owned) == [owner or "10.32.0.1"]
        task.cancel()

    with_host(tmp_path, scenario)


def test_container_is_reconnected_only_once_the_router_allocates(
    tmp_path: Path, reconnected: list[str]
) -> None:
    async def scenario(host: Host) -> None:
        container = add_container_without_interface(host)
        for state, expected in ((AllocatorState.UNAVAILABLE, []), (AllocatorState.READY, [container])):
            host.router.allocator_state = state
            await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal)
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
            await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal)
            host.journal.mark_endpoint_gone("net-a")
        assert [call.args[1].id for call in connect.call_args_list] == [container] * 3
        assert host.journal.list_facts("") == [("unrelated", "no")]

    with_host(tmp_path, scenario)


def test_starting_container_is_not_reconnected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reconnected: list[str]
) -> None:
    """Its interface is created while Docker lists the containers."""

    async def scenario(host: Host) -> None:
        add_container_without_interface(host)
        monkeypatch.setattr(lost_interfaces, "is_link_present", lambda _: bool(host.engine.queries))
        await lost_interfaces.restore_interfaces(host.docker, host.client, host.journal)
        assert "list containers" in host.engine.queries and reconnected == []

    with_host(tmp_path, scenario)


def test_nothing_is_released_while_docker_is_unavailable(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.allocate(DEAD)
        reconciler = host.reconciler()
        host.docker.is_away = True
        task = await start(reconciler)
        await asyncio.sleep(0.2)
        assert list(host.router.owned) == ["10.32.0.2"]
        host.docker.is_away = False
        reconciler.wake()
        await until(lambda: host.router.owned == {})
        task.cancel()

    with_host(tmp_path, scenario)


def test_options_of_networks_created_elsewhere_are_recorded(tmp_path: Path) -> None:
    async def scenario(host: Host) -> None:
        host.engine.add_network_row("far", "weave", options={"works.weave.multicast": ""})
        host.engine.add_network_row("odd", "weave", options={"works.weave.multicast": "perhaps"})
        task = await start(host.reconciler())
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
        reconciler = host.reconciler()
        host.docker.is_away = True
        await reconciler.refresh_options()
        assert host.journal.find_network("far") == default_config("weave", "far")
        host.docker.is_away = False
        await reconciler.refresh_options()
        assert host.journal.find_network("far") == NetworkConfig(driver="weave")

    with_host(tmp_path, scenario)


@pytest.mark.parametrize("is_kept", [True, False], ids=["kept", "released"])
def test_address_removed_during_a_slow_start_is_claimed_again(tmp_path: Path, is_kept: bool) -> None:
    async def scenario(host: Host) -> None:
        if is_kept:
            host.journal.keep_address(LIVE, 12)
        host.journal.keep_address(DEAD, 12)
        host.engine.add("a", addresses={"net": "10.32.0.1"})
        host.journal.save_endpoint("net-a", "net", "10.32.0.1/12")
        # Docker assigns the addresses of this network, so the router must not get them.
        host.engine.add_network_row("other", "weavemesh", address_driver="default")
        host.engine.add("b", addresses={"other": "10.32.0.3"})
        host.journal.save_endpoint("other-b", "other", "10.32.0.3/12")
        task = await start(host.reconciler())
        await until(lambda: "10.32.0.1" in host.router.owned)
        assert list(host.router.owned) == ["10.32.0.1"]
        assert [entry.address for entry in host.journal.list_held()] == [LIVE]
        assert [entry.address for entry in host.journal.list_kept()] == [DEAD]
        task.cancel()

    with_host(tmp_path, scenario)
