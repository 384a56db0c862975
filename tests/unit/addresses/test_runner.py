"""The runner connects the core to Docker's and the router's APIs. See also tests/sim/addresses."""

import asyncio
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.fake_router import running_router
from tests.fakes.until import until
from weave_cli.addresses import observation, runner
from weave_cli.addresses.controller import Timing
from weave_cli.addresses.messages import GrantRequest
from weave_cli.addresses.runner import AddressRunner, Ipam
from weave_cli.addresses.states import State, Trigger
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import StoreError
from weave_cli.base.lock import owner_lock
from weave_cli.engine.events import ContainerEvent, NetworkEvent
from weave_cli.host.devices.bridge_addresses import BridgeAddress
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin.journal import Journal
from weave_cli.router_api.aio import AsyncRouterClient


def cidr(number):
    return parse_cidr(f"10.32.0.{number}/24")


@pytest.fixture
def running(tmp_path, monkeypatch):
    in_kernel = []
    monkeypatch.setattr(observation, "list_addresses_or_warn", lambda: in_kernel)
    monkeypatch.setattr(observation, "is_connected", lambda _: True)
    monkeypatch.setattr(BridgeAddress, "is_on_container", lambda _: True)

    @asynccontextmanager
    async def run(*, interval_s=0.05, is_plugin=True):
        engine = FakeEngine()
        engine.add_network_row("net", "weavemesh", config=[{"Subnet": "10.32.0.0/24"}])
        engine.add_network_row("docker", "bridge", config=[{"Subnet": "10.32.0.0/24"}])
        with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
            async with (
                running_router() as router,
                AsyncRouterClient(router.address) as client,
                asyncio.timeout(20),
            ):
                ipam = Ipam(("weavemesh",), journal, AsyncMock(return_value=False)) if is_plugin else None
                restored = Mock()
                addresses = AddressRunner(
                    FakeDocker(engine),
                    client,
                    Timing(interval_s=interval_s),
                    on_owner_restored=restored,
                    ipam=ipam,
                )
                yield SimpleNamespace(
                    engine=engine,
                    router=router,
                    journal=journal,
                    runner=addresses,
                    in_kernel=in_kernel,
                    restored=restored,
                )
                await addresses.close()

    return run


async def test_only_addresses_that_docker_does_not_know_are_released(running):
    async with running() as host:
        config = [
            {"Subnet": "10.32.0.0/12", "Gateway": "10.32.0.1", "AuxiliaryAddresses": {"x": "10.32.0.2"}}
        ]
        host.engine.add_network_row("own", "bridge", address_driver="weavemesh", config=config)
        host.engine.stale_endpoints["net"] = {"ep-1": {"EndpointID": "e1", "IPv4Address": "10.32.0.3/12"}}
        host.engine.add("web", addresses={"net": "10.32.0.4"})
        staying = {f"10.32.0.{number}": [cidr(number)] for number in (1, 2, 3, 4)}
        staying |= {"weave:expose": [cidr(5)], "script": [cidr(6)], host.engine.add("attached").id: [cidr(7)]}
        stopped = host.engine.add("stopped", is_running=False).id
        host.router.owned = staying | {"10.32.0.8": [cidr(8)], stopped: [cidr(9)]}
        host.runner.resync()
        await until(lambda: host.router.owned == staying)
        assert host.runner.table.removed_leaks == 1


async def test_placeholder_gateway_does_not_keep_a_leaked_address(running):
    """Docker 29 shows the placeholder. In a larger subnet, it was an ordinary address. A bridge uses it."""
    async with running() as host:
        config = [{"Subnet": "10.32.0.16/28", "Gateway": "10.32.0.16"}]
        host.engine.add_network_row("small", "weavemesh", config=config)
        bridged = [{"Subnet": "10.32.0.32/28", "Gateway": "10.32.0.32"}]
        host.engine.add_network_row("own", "bridge", address_driver="weavemesh", config=bridged)
        host.router.owned = {"10.32.0.16": [cidr(16)], "10.32.0.32": [cidr(32)]}
        host.runner.resync()
        await until(lambda: "10.32.0.16" not in host.router.owned)
        await host.runner.flush()
        assert list(host.router.owned) == ["10.32.0.32"]


@pytest.mark.parametrize("is_plugin", [True, False], ids=["plugin in a swarm", "proxy"])
async def test_addresses_that_others_requested_for_docker_stay(running, is_plugin):
    async with running(is_plugin=is_plugin) as host:
        host.engine.is_in_swarm = is_plugin
        stopped = host.engine.add("stopped", is_running=False).id
        host.router.owned = {"10.32.0.1": [cidr(1)], stopped: [cidr(2)]}
        host.runner.resync()
        await until(lambda: stopped not in host.router.owned)
        await host.runner.flush()
        assert list(host.router.owned) == ["10.32.0.1"]


async def test_lost_databases_are_rebuilt_from_docker(running):
    async with running(interval_s=60) as host:
        host.engine.add("web", addresses={"net": "10.32.0.1", "docker": "10.32.0.2"})
        host.engine.add("starting", is_running=False, is_being_started=True, addresses={"net": "10.32.0.3"})
        for name, configured in {
            "db": {"net": "10.32.0.9", "docker": "10.32.0.10"},
            "typo": {"net": "10.32"},
        }.items():
            host.engine.add(
                name, is_running=False, addresses=dict.fromkeys(configured, ""), configured=configured
            )
        host.runner.resync()
        await until(lambda: set(host.router.owned) == {"10.32.0.1", "10.32.0.9"})
        assert dict(host.journal.list_addresses()) == {cidr(1): State.GRANTED, cidr(9): State.KEPT}
        assert set(host.journal.read_container_ids()) == {"web", "db"}


async def test_address_from_a_connect_is_recorded_although_docker_lists_it_late(running, monkeypatch):
    async with running(interval_s=60) as host:
        web = host.engine.add("web")
        monkeypatch.setattr(runner, "inspect_container", lambda *_: web.addresses.update(net="10.32.0.1"))
        host.runner.on_event(NetworkEvent("connect", "net", "weavemesh", web.id))
        await until(host.journal.list_container_addresses)
        assert [last.cidr for last in host.journal.list_container_addresses()] == [cidr(1)]


async def test_removed_container_loses_its_addresses_and_names(running):
    async with running(interval_s=60, is_plugin=False) as host:
        removed = "d" * 64
        host.router.owned[removed] = [cidr(1)]
        host.router.add_name(removed, "10.32.0.1", "removed.weave.local")
        host.runner.on_event(ContainerEvent("destroy", removed))
        await until(lambda: not host.router.names)
        assert not host.router.owned


async def test_attached_address_is_claimed_but_not_one_that_the_container_adds_later(running):
    async with running(is_plugin=False) as host:
        web = host.engine.add("web", pid=7)
        host.in_kernel.append(BridgeAddress(cidr(1), "weave", "vethwepl7"))
        host.runner.resync()
        await until(lambda: host.restored.called)
        host.in_kernel.append(BridgeAddress(cidr(2), "weave", "vethwepl7"))
        host.router.requests.clear()
        await until(lambda: host.router.requests.count("GET /ip") > 2)
        assert host.router.owned == {web.id: [cidr(1)]}


async def test_address_that_cannot_be_saved_is_not_granted(running, monkeypatch):
    async with running() as host:
        with monkeypatch.context() as patch, pytest.raises(StoreError, match="full"):
            patch.setattr(host.journal, "save_address", Mock(side_effect=StoreError("the disk is full")))
            await host.runner.request(GrantRequest(deadline=read_steady() + 20))
        await until(lambda: not host.router.owned)
        granted = await host.runner.request(GrantRequest(deadline=read_steady() + 20))
        assert host.journal.list_addresses() == [(granted, State.GRANTED)]


async def test_release_waits_for_an_attach_and_spares_the_running_container(running, tmp_path, monkeypatch):
    monkeypatch.setattr(runner, "_MOUNTED_LOCK", tmp_path / "lock")
    async with running(interval_s=60, is_plugin=False) as host:
        web = host.engine.add("web", is_running=False)
        host.router.owned[web.id] = [cidr(1)]
        for trigger in (Trigger.CONTAINER_STOPPED, Trigger.EXPIRED):
            host.runner.table.apply(trigger, cidr(1), web.id)
        with owner_lock(web.id, Mock(), path=tmp_path / "lock"):
            host.runner.on_event(ContainerEvent("die", web.id))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(host.runner.flush(), 0.2)
            web.is_running = True
        await host.runner.flush()
        assert host.router.owned == {web.id: [cidr(1)]}


async def test_address_that_a_stopped_container_still_shows_is_not_in_use(running):
    """Docker shows it after a power failure. Claiming it as used would take it from another host."""
    async with running() as host:
        web = host.engine.add("web", addresses={"net": "10.32.0.1"})
        host.runner.resync()
        await until(lambda: host.router.owned and host.runner.table.containers)
        web.is_running, web.is_being_started = False, True
        await until(lambda: host.journal.list_addresses() == [(cidr(1), State.KEPT)])
