"""A harness that calls the network driver and the IPAM driver as Docker does, but without a socket."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.fake_router import FakeRouterApi, running_router
from tests.fakes.veth_pairs import FakeVethPairs
from weave_cli.addresses.controller import Timing
from weave_cli.addresses.runner import AddressRunner, Ipam
from weave_cli.addresses.states import State
from weave_cli.addresses.table import ContainerAddress
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin.gateway_keeper import GatewayKeeper
from weave_cli.plugin.hosts_files import HostsFiles
from weave_cli.plugin.ipam import local_endpoints
from weave_cli.plugin.ipam.ipam_driver import IpamDriver
from weave_cli.plugin.ipam.last_address import StartGuesser
from weave_cli.plugin.ipam.remote_conflicts import RemoteConflicts
from weave_cli.plugin.joins import Joins
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.lan_members import LanMembers
from weave_cli.plugin.network_driver import EndpointPolicy, NetworkDriver, UnusedDevices
from weave_cli.plugin.orphans import Cleaner
from weave_cli.plugin.placements import PlacementKeeper
from weave_cli.plugin.protocol import Pool
from weave_cli.plugin.shared_networks import SharedNetworks
from weave_cli.router_api.aio import AsyncRouterClient

POOL = "weave-10.32.0.0/12-10.32.0.0/12"


@dataclass
class Host:
    """One host's drivers, connected to a fake router."""

    router: FakeRouterApi
    journal: Journal
    links: FakeVethPairs
    runner: AddressRunner
    network: NetworkDriver
    addresses: IpamDriver
    unused: list[str]
    """Keys of isolated networks that the driver reported as left or deleted."""
    docker_endpoints: set[str]
    """Endpoints that Docker reports when the interfaces are inconclusive."""
    starts: FakeStarts

    def saved(self) -> dict[str, State]:
        """Return the state of each address in the journal."""
        return {format_address(cidr.address): state for cidr, state in self.journal.list_addresses()}

    async def call(self, name: str, **body: Any) -> dict[str, Any]:
        table = {**self.network.calls(), **self.addresses.calls()}
        return await table[name](body)

    async def request(self, **body: Any) -> str:
        reply = await self.call("IpamDriver.RequestAddress", **{"PoolID": POOL, "Address": "", **body})
        return str(reply["Address"])

    async def release(self, address: str, pool: str = POOL) -> dict[str, Any]:
        """Release the address and return the reply once the router has been called."""
        reply = await self.call("IpamDriver.ReleaseAddress", PoolID=pool, Address=address)
        await self.runner.flush()
        return reply

    async def connect(self, network: str, endpoint: str, sandbox: str) -> list[Any]:
        """Create an endpoint and join; return the routes."""
        interface = {"Address": "10.32.0.1/12", "AddressIPv6": "", "MacAddress": ""}
        await self.call(
            "NetworkDriver.CreateEndpoint", NetworkID=network, EndpointID=endpoint, Interface=interface
        )
        reply = await self.call(
            "NetworkDriver.Join", NetworkID=network, EndpointID=endpoint, SandboxKey=sandbox, Options={}
        )
        return list(reply["StaticRoutes"])


class FakeStarts(StartGuesser):
    """Returns `last` as the starting container's last address."""

    def __init__(self) -> None:
        self.last: Cidr | None = None

    async def find_last_address(self, pool: Pool, name: str = "") -> ContainerAddress | None:
        return self.last and ContainerAddress("id", "net", self.last.address, self.last.prefix_len, False)

    async def find_inherited_address(self, pool: Pool, name: str = "") -> None:
        return None


class FakeUnusedDevices(UnusedDevices):
    def __init__(self, keys: list[str]) -> None:
        self._keys = keys

    def remove_later(self, config: NetworkConfig | None) -> None:
        if config and config.isolated_network:
            self._keys.append(config.isolated_network)


@asynccontextmanager
async def running_drivers(
    tmp_path: Path,
    *,
    grace_s: float = 0,
    limit_s: float = 10,
    prepare_gateway: Callable[..., Awaitable[None]] = lambda *_, **__: asyncio.sleep(0),
) -> AsyncIterator[Host]:
    """limit_s: the allocation timeout. grace_s: the plugin's startup grace period."""
    links, docker, starts = FakeVethPairs(), FakeDocker(FakeEngine()), FakeStarts()
    unused: list[str] = []
    listed: set[str] = set()
    with (
        closing(Journal(str(tmp_path / "plugin.db"))) as journal,
        patch.object(local_endpoints, "is_link_present", links.is_present),
        patch.object(local_endpoints, "has_endpoint", lambda _client, _network, endpoint: endpoint in listed),
        patch("weave_cli.addresses.observation.list_addresses_or_warn", list),
    ):
        async with running_router() as router, AsyncRouterClient(router.address) as client:
            endpoints = local_endpoints.LocalEndpoints(docker, journal, ())
            runner = AddressRunner(
                docker,
                client,
                Timing(busy_s=0.2, startup_s=grace_s),
                on_owner_restored=lambda: None,
                ipam=Ipam(("weavemesh",), journal, endpoints.is_in_use),
            )
            addresses = IpamDriver(client, journal, runner, starts, limit_s=limit_s)
            network = NetworkDriver(
                "weavemesh",
                is_global=False,
                journal=journal,
                links=links,
                addresses=runner,
                endpoints=endpoints,
                admission=EndpointPolicy(
                    journal,
                    addresses,
                    Mock(Cleaner),
                    Mock(SharedNetworks),
                    Mock(RemoteConflicts),
                    Mock(PlacementKeeper),
                    only_networks=(),
                ),
                gateway=Mock(GatewayKeeper, prepare=prepare_gateway),
                joins=Joins(
                    journal,
                    Mock(LanMembers, may_include=lambda *_: asyncio.sleep(0, False)),
                    HostsFiles(""),
                    wants_multicast_route=True,
                ),
                unused_devices=FakeUnusedDevices(unused),
            )
            try:
                async with asyncio.timeout(20):
                    yield Host(router, journal, links, runner, network, addresses, unused, listed, starts)
            finally:
                await runner.close()
