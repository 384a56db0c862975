"""Endpoints of the plugin as veth pairs in a namespace."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, cast

import pytest

from tests.fakes.until import until
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.errors import HostError
from weave_cli.host.devices.role_filters import attach_role_filters
from weave_cli.host.netlink.links import dump_interfaces
from weave_cli.net.addresses import parse_address
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.network_config import NetworkConfig
from weave_cli.net.networks import derive_isolated_network
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.veth_pairs import VethPairs
from weave_cli.registrar.router_monitor import StartupGrace
from weave_cli.router_api.sync import RouterUnreachableError

pytestmark = pytest.mark.kernel

ENDPOINT = "0123456789abcdef" * 4


class FakeIsolatedNetworks:
    """A router that creates bridges immediately, or is not running."""

    def __init__(self, host: Host | None = None) -> None:
        self._host = host
        self.is_running = True

    async def ensure_isolated_network(self, key: str) -> None:
        if not self.is_running:
            raise RouterUnreachableError("there is no router")
        bridge = derive_isolated_network(key).bridge
        if self._host is not None and bridge not in devices(self._host):
            self._host.run(f"ip link add {bridge} mtu 1450 type bridge")


def on_host(
    host: Host,
    path: Path,
    scenario: Callable[[VethPairs, Journal], Awaitable[None]],
    *,
    grace_s: float = 0,
    isolated_networks: FakeIsolatedNetworks | None = None,
) -> None:
    """Run a scenario inside the host's namespace."""

    async def run() -> None:
        journal = Journal(str(path / "plugin.db"))
        router = cast(Any, isolated_networks or FakeIsolatedNetworks())
        links = VethPairs(journal, StartupGrace(grace_s=grace_s), router)
        task = asyncio.create_task(links.run())
        try:
            async with asyncio.timeout(20):
                await scenario(links, journal)
        finally:
            task.cancel()
            await links.close()
            journal.close()

    call_in(host.namespace, lambda: asyncio.run(run()))


@pytest.fixture
def host(underlay: Underlay) -> Host:
    """A host with the bridge."""
    host = underlay.host()
    host.run("ip link add weave mtu 1450 type bridge")
    return host


def devices(host: Host) -> set[str]:
    return {line.split()[0].partition("@")[0] for line in host.run("ip -br link").splitlines()}


def test_waits_for_the_bridge_at_boot(underlay: Underlay, tmp_path: Path) -> None:
    host = underlay.host()

    async def scenario(links: VethPairs, _journal: Journal) -> None:
        creating = asyncio.create_task(links.create(ENDPOINT, None))
        await asyncio.sleep(0.5)
        assert not creating.done()
        host.run("ip link add weave mtu 1450 type bridge")
        await creating
        assert "master weave" in host.run("ip link show vethwl012345678")

    on_host(host, tmp_path, scenario, grace_s=20)


def test_pair_is_created_on_the_bridge_and_deleted(host: Host, tmp_path: Path) -> None:
    async def scenario(links: VethPairs, journal: Journal) -> None:
        journal.save_endpoint(ENDPOINT, "n1", "10.32.0.1/12")
        mac = await links.create(ENDPOINT, None)
        assert mac in host.run("ip -br link show vethwg012345678")
        assert "master weave" in host.run("ip link show vethwl012345678")
        assert "mtu 1450" in host.run("ip link show vethwg012345678")
        journal.mark_endpoint_gone(ENDPOINT)
        links.delete_later(ENDPOINT)
        await until(lambda: journal.list_endpoints(is_gone=True) == [])

    on_host(host, tmp_path, scenario)
    assert not {"vethwl012345678", "vethwg012345678"} & devices(host)


def test_requested_mac_address_is_used(host: Host, tmp_path: Path) -> None:
    async def scenario(links: VethPairs, _journal: Journal) -> None:
        assert await links.create(ENDPOINT, "02:aa:bb:cc:dd:01") == "02:aa:bb:cc:dd:01"

    on_host(host, tmp_path, scenario)
    assert "02:aa:bb:cc:dd:01" in host.run("ip -br link show vethwg012345678")


def test_guest_end_is_recognized_under_a_custom_name(host: Host, tmp_path: Path) -> None:
    container = host.underlay.namespace("c")

    async def scenario(links: VethPairs, journal: Journal) -> None:
        journal.save_endpoint(ENDPOINT, "n1", "10.32.0.1/12", "lan0")
        await links.create(ENDPOINT, None)
        host.run(f"ip link set vethwg012345678 netns {container}")
        host.underlay.run_in(container, "ip link set vethwg012345678 name lan0")

    on_host(host, tmp_path, scenario)
    interfaces = call_in(container, dump_interfaces)
    assert [interface.name for interface in interfaces if interface.is_guest] == ["lan0"]


def test_pair_that_is_left_in_a_container_is_deleted(host: Host, tmp_path: Path) -> None:
    container = host.underlay.namespace("c")

    async def scenario(links: VethPairs, journal: Journal) -> None:
        journal.save_endpoint(ENDPOINT, "n1", "10.32.0.1/12")
        await links.create(ENDPOINT, None)
        host.run(f"ip link set vethwg012345678 netns {container} name ethwe0")
        journal.mark_endpoint_gone(ENDPOINT)
        links.delete_later(ENDPOINT)
        await until(lambda: journal.list_endpoints(is_gone=True) == [])

    on_host(host, tmp_path, scenario)
    assert devices(host) == {"lo", "eth0", "weave"}
    assert "ethwe0" not in host.underlay.run_in(container, "ip -br link")


def test_missing_bridge_is_reported(underlay: Underlay, tmp_path: Path) -> None:
    host = underlay.host()

    async def scenario(links: VethPairs, _journal: Journal) -> None:
        with pytest.raises(HostError, match="Did you launch weave"):
            await links.create(ENDPOINT, None)

    on_host(host, tmp_path, scenario)
    assert devices(host) == {"lo", "eth0"}


def test_pairs_of_an_earlier_run_are_deleted(host: Host, tmp_path: Path) -> None:
    before = Journal(str(tmp_path / "plugin.db"))
    before.mark_endpoint_gone(ENDPOINT)
    before.mark_endpoint_gone("f" * 64)  # its devices are already gone
    before.close()
    host.run("ip link add vethwl012345678 type veth peer name vethwg012345678")

    async def scenario(_links: VethPairs, journal: Journal) -> None:
        await until(lambda: journal.list_endpoints(is_gone=True) == [])

    on_host(host, tmp_path, scenario)
    assert devices(host) == {"lo", "eth0", "weave"}


def test_close_deletes_remaining_pairs(host: Host, tmp_path: Path) -> None:
    async def scenario(links: VethPairs, _journal: Journal) -> None:
        await links.create(ENDPOINT, None)
        links.delete_later(ENDPOINT)  # the scenario ends before the deletion runs

    on_host(host, tmp_path, scenario)
    assert devices(host) == {"lo", "eth0", "weave"}


def test_isolated_network_uses_its_own_bridge(host: Host, tmp_path: Path) -> None:
    isolated_networks = FakeIsolatedNetworks(host)

    async def scenario(links: VethPairs, journal: Journal) -> None:
        journal.save_network("n1", NetworkConfig(driver="weave", isolated_network="shop", mtu=1300))
        journal.save_endpoint(ENDPOINT, "n1", "10.40.0.1/16")
        isolated_networks.is_running = False
        with pytest.raises(HostError, match="no router"):
            await links.create(ENDPOINT, None)
        isolated_networks.is_running = True
        await links.create(ENDPOINT, None)
        assert f"master {derive_isolated_network('shop').bridge}" in host.run("ip link show vethwl012345678")
        assert "mtu 1300" in host.run("ip link show vethwg012345678")
        isolated_networks.is_running = False  # the existing bridge still works
        other = "f" * 64
        journal.save_endpoint(other, "n1", "10.40.0.2/16")
        await links.create(other, None)
        assert f"master {derive_isolated_network('shop').bridge}" in host.run("ip link show vethwlfffffffff")

    on_host(host, tmp_path, scenario, isolated_networks=isolated_networks)


def test_a_spoke_gets_a_pair_only_with_its_filters(
    underlay: Underlay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = underlay.host()
    mac = "ec:00:00:00:00:01"

    def attach_after_conflict(port: str, *identity: Any) -> None:
        """The kernel refuses a filter if one of another kind has its priority."""
        host.run(f"tc filter add dev {port} ingress pref 30564 u32 match u32 0 0")
        attach_role_filters(port, *identity)

    async def scenario(links: VethPairs, journal: Journal) -> None:
        journal.save_network("n1", NetworkConfig("weave", isolated_network=f"{KEY_PREFIX}edge"))
        journal.save_endpoint(ENDPOINT, "n1", "10.49.0.1/24", mac=mac)
        with monkeypatch.context() as patch:
            patch.setattr("weave_cli.plugin.veth_pairs.attach_role_filters", attach_after_conflict)
            with pytest.raises(HostError, match="isolate the container"):
                await links.create(ENDPOINT, mac, parse_address("10.49.0.1"))
        assert "vethwg012345678" not in devices(host)
        await links.create(ENDPOINT, mac, parse_address("10.49.0.1"))
        assert mac in host.run("ip link show vethwg012345678")
        assert str(parse_address("10.49.0.1")) in host.run("tc filter show dev vethwl012345678 ingress")
        assert "pref 30564" in host.run("tc filter show dev vethwl012345678 egress")

    on_host(host, tmp_path, scenario, isolated_networks=FakeIsolatedNetworks(host))
