"""Two containers of one host never get the same address."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.unit.plugin.drivers import running_drivers
from weave_cli.addresses.states import State
from weave_cli.base.clock import read_steady
from weave_cli.base.constants import guest_link
from weave_cli.base.errors import UsageError


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Stop the address runner's clock, so that an address stays busy however slow the machine is."""
    stopped = Mock(return_value=read_steady())
    monkeypatch.setattr("weave_cli.addresses.runner.read_steady", stopped)
    return stopped


@pytest.mark.parametrize("address", ["10.32.0.0", "10.47.255.255"])
async def test_first_and_last_address_of_a_subnet_are_refused(tmp_path: Path, address: str) -> None:
    async with running_drivers(tmp_path) as host:
        with pytest.raises(UsageError, match=r"first or last address of subnet 10.32.0.0/12"):
            await host.request(Address=address)
        assert host.router.owned == {}


async def test_address_without_interface_can_be_reused(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        await host.connect("n1", "e1", "s1")
        host.links.created.clear()  # the namespace was destroyed without a call to the plugin
        assert await host.request(Address="10.32.0.1") == "10.32.0.1/12"


async def test_address_of_a_container_that_stopped_without_the_plugin_can_be_reused(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        await host.connect("n1", "e1", "s1")
        host.links.devices.add(guest_link("e1"))  # Docker moved it back, but could not reach the plugin
        assert await host.request(Address="10.32.0.1") == "10.32.0.1/12"


async def test_address_of_a_container_that_is_starting_is_refused(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        interface = {"Address": "10.32.0.1/12", "AddressIPv6": "", "MacAddress": ""}
        await host.call("NetworkDriver.CreateEndpoint", NetworkID="n1", EndpointID="e1", Interface=interface)
        host.links.devices.add(guest_link("e1"))
        host.docker_endpoints.add("e1")
        with pytest.raises(UsageError, match=r"10\.32\.0\.1 is in use by another container"):
            await host.request(Address="10.32.0.1")


@pytest.mark.parametrize("wanted", ["10.32.0.1", ""])
@pytest.mark.usefixtures("clock")
async def test_address_belongs_to_its_container_from_the_request_on(tmp_path: Path, wanted: str) -> None:
    async with running_drivers(tmp_path) as host:
        assert await host.request(Address=wanted) == "10.32.0.1/12"
        second = asyncio.create_task(host.request(Address="10.32.0.1"))
        await asyncio.sleep(0.05)
        assert not second.done()
        await host.connect("n1", "e1", "s1")
        with pytest.raises(UsageError, match=r"10\.32\.0\.1 is in use by another container"):
            await second


@pytest.mark.usefixtures("clock")
async def test_address_belongs_to_its_container_until_docker_releases_it(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        await host.connect("n1", "e1", "s1")
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e1")
        second = asyncio.create_task(host.request(Address="10.32.0.1"))
        await asyncio.sleep(0.05)
        await host.release("10.32.0.1")
        assert await second == "10.32.0.1/12"
        assert list(host.router.owned) == ["10.32.0.1"]
        assert host.saved() == {"10.32.0.1": State.GRANTED}


async def test_abandoned_request_does_not_block_its_container(tmp_path: Path, clock: Mock) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        # Docker seems to have been killed, and to start the container again.
        second = asyncio.create_task(host.request(Address="10.32.0.1"))
        await asyncio.sleep(0.05)
        assert not second.done()
        clock.return_value += 1
        assert await second == "10.32.0.1/12"
        await host.connect("n1", "e2", "s2")
        with pytest.raises(UsageError, match="in use by another container"):
            await host.connect("n1", "e1", "s1")  # in fact the first start was only slow
        await host.release("10.32.0.1")  # by Docker, for the one that failed
        assert list(host.router.owned) == ["10.32.0.1"]
        assert host.journal.list_endpoints(is_gone=False) == ["e2"]


async def test_address_that_the_router_has_lost_is_not_given_to_a_second_container(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        assert await host.request() == "10.32.0.1/12"
        await host.connect("n1", "e1", "s1")
        host.router.owned.clear()
        assert await host.request() == "10.32.0.2/12"
        assert sorted(host.router.owned) == ["10.32.0.1", "10.32.0.2"]
