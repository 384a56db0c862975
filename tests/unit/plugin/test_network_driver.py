"""The network driver, called as Docker calls it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from tests.unit.plugin.drivers import Host, running_drivers
from weave_cli.base.errors import HostError, UsageError
from weave_cli.net.addresses import parse_address
from weave_cli.net.network_config import NetworkConfig
from weave_cli.net.roles import Role
from weave_cli.plugin.endpoint_roles import choose_mac

MULTICAST = {"com.docker.network.generic": {"works.weave.multicast": "true"}}

ADDRESS = parse_address("10.32.0.7")


async def test_multicast_route_depends_on_the_network_option(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.call("NetworkDriver.CreateNetwork", NetworkID="on", Options=MULTICAST, IPv4Data=[])
        await host.call("NetworkDriver.CreateNetwork", NetworkID="off", Options={}, IPv4Data=[])
        assert len(await host.connect("on", "e1", "s1")) == 1
        assert await host.connect("off", "e2", "s2") == []
        assert await host.connect("never-heard-of", "e3", "s3") == []


async def test_an_endpoint_waits_for_the_gateway_bridge_and_fails_with_it(tmp_path: Path) -> None:
    """Otherwise Docker would create `docker_gwbridge` with its own settings, which isolate less."""

    async def prepare_gateway(_: str, *, has_ipv6: bool) -> None:
        await asyncio.sleep(0)
        raise HostError("cannot prepare the gateway")

    async with running_drivers(tmp_path, prepare_gateway=prepare_gateway) as host:
        with pytest.raises(HostError, match="cannot prepare the gateway"):
            await host.connect("n1", "e1", "s1")


async def test_next_user_of_an_address_gets_another_mac_address(tmp_path: Path) -> None:
    async def create(host: Host, endpoint: str, mac: str = "") -> dict[str, Any]:
        interface = {"Address": "10.32.0.1/12", "MacAddress": mac}
        return await host.call(
            "NetworkDriver.CreateEndpoint", NetworkID="n1", EndpointID=endpoint, Interface=interface
        )

    async with running_drivers(tmp_path) as host:
        await host.request(Address="10.32.0.1")
        first = await create(host, "e1")
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e1")
        assert await create(host, "e2") != first
        assert first["Interface"]["MacAddress"].endswith(":00:01")
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e2")
        # `docker run --mac-address`
        assert await create(host, "e3", "02:00:00:00:00:09") == {"Interface": {}}
        assert host.links.created["e3"] == "02:00:00:00:00:09"


async def test_endpoint_is_recorded_until_docker_deletes_it(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.connect("n1", "e1", "s1")
        assert host.journal.list_endpoints(is_gone=False) == ["e1"]
        for _ in range(2):
            await host.call("NetworkDriver.Leave", NetworkID="n1", EndpointID="e1")
            await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e1")
            await host.call("NetworkDriver.DeleteNetwork", NetworkID="n1")
        assert host.links.created == {}
        assert host.journal.list_endpoints(is_gone=False) == []
        assert host.journal.list_endpoints(is_gone=True) == ["e1"]


async def test_isolated_network_is_reported_when_a_container_leaves(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.journal.save_network("n1", NetworkConfig(driver="weave", isolated_network="key"))
        host.journal.save_network("n2", NetworkConfig(driver="weavemesh"))
        for network, endpoint in (("n1", "e1"), ("n2", "e2")):
            await host.connect(network, endpoint, "s1")
            assert host.unused == []
        for network, endpoint in (("n2", "e2"), ("n1", "e1")):
            await host.call("NetworkDriver.DeleteEndpoint", NetworkID=network, EndpointID=endpoint)
        assert host.unused == ["key"]


async def test_only_endpoints_with_a_veth_pair_keep_a_network_in_use(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.journal.save_network("n1", NetworkConfig(driver="weave", isolated_network="key"))
        host.journal.save_endpoint("before-power-cut", "n1", "10.48.0.1/24")
        for endpoint in ("e1", "e2"):
            await host.connect("n1", endpoint, f"sandbox-{endpoint}")
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e1")
        assert host.unused == []
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="n1", EndpointID="e2")
        assert host.unused == ["key"]


async def test_failed_endpoint_is_cleaned_up(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.links.error = "weave bridge not present. Did you launch weave?"
        with pytest.raises(HostError, match="Did you launch weave"):
            await host.connect("n1", "e1", "s1")
        host.links.error, host.links.hangs = None, True
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):  # as the server's deadline does
                await host.connect("n1", "e2", "s2")
        assert host.journal.list_endpoints(is_gone=False) == []
        assert host.links.deleted == ["e1", "e2"]


async def test_endpoint_without_address_is_refused(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        with pytest.raises(UsageError, match="not supported"):
            await host.call("NetworkDriver.CreateEndpoint", NetworkID="n1", EndpointID="e1", Interface=None)


def test_new_mac_addresses_are_local_unicast() -> None:
    for _ in range(100):
        assert int(choose_mac(ADDRESS, "", Role.NONE)[:2], 16) & 0b11 == 0b10


def test_last_mac_address_is_reused_only_if_it_was_chosen_for_that_address() -> None:
    mac = choose_mac(ADDRESS, "", Role.NONE)
    assert choose_mac(ADDRESS, mac, Role.NONE) == mac != choose_mac(ADDRESS + 1, mac, Role.NONE)
    derived = "5e:01:0a:20:00:07"  # as 0.4.0 chose them
    assert choose_mac(ADDRESS, derived, Role.NONE) == derived


@pytest.mark.parametrize(
    ("sysctls", "recorded"),
    [
        ("net.ipv6.conf.IFNAME.disable_ipv6=1", ""),
        ("net.ipv4.conf.ifname.log_martians=1,net.ipv6.conf.ifname.disable_ipv6=1", ""),
        ("net.ipv6.conf.IFNAME.disable_ipv6=0", "fd00::2"),
        ("net.ipv6.conf.IFNAME.disable_ipv6=1,net.ipv6.conf.IFNAME.disable_ipv6=0", "fd00::2"),
        ("net.ipv6.conf.IFNAME.disable_policy=1", "fd00::2"),
    ],
)
async def test_an_ipv6_address_that_docker_takes_back_is_not_recorded(
    tmp_path: Path, sysctls: str, recorded: str
) -> None:
    async with running_drivers(tmp_path) as host:
        await host.call(
            "NetworkDriver.CreateEndpoint",
            NetworkID="n1",
            EndpointID="e1",
            Interface={"Address": "192.0.2.2/24", "AddressIPv6": "fd00::2/64"},
            Options={"com.docker.network.endpoint.sysctls": sysctls},
        )
        assert host.journal.read_endpoint("e1").address6 == recorded
