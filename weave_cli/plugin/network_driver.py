"""Docker's network driver: connects containers with veth pairs to the bridge of their network.

Docker never repeats CreateNetwork, and ignores failed deletions. So the driver also serves networks that it
has no record of, and deleting something unknown succeeds.

CreateEndpoint does everything that can fail, because Join must not: see joins.py.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.addresses.grants import AddressInUseError
from weave_cli.addresses.messages import GrantRequest
from weave_cli.addresses.runner import AddressRunner
from weave_cli.addresses.table import Key
from weave_cli.base.clock import read_steady
from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.base.errors import RouterError, StoreError, UsageError, WeaveError
from weave_cli.daemon.tasks import Tasks
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_config import NetworkConfig, default_config, parse_config, unknown_options
from weave_cli.net.network_limit import list_keys
from weave_cli.net.networks import AUTOMATIC, derive_isolated_network
from weave_cli.net.only_networks import Use, describe_refusal
from weave_cli.net.roles import Role
from weave_cli.net.unsupported_options import check_supported
from weave_cli.plugin import protocol
from weave_cli.plugin.endpoint_roles import choose_mac, choose_role
from weave_cli.plugin.gateway_keeper import GatewayKeeper
from weave_cli.plugin.ipam.ipam_driver import IpamDriver
from weave_cli.plugin.ipam.local_endpoints import LocalEndpoints
from weave_cli.plugin.ipam.remote_conflicts import RemoteConflicts
from weave_cli.plugin.joins import Joins
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.orphans import Cleaner
from weave_cli.plugin.placements import PlacementKeeper
from weave_cli.plugin.protocol import CreateEndpointRequest, Reply
from weave_cli.plugin.server import DEADLINE_S, CallHandler, always
from weave_cli.plugin.shared_networks import SharedNetworks
from weave_cli.plugin.veth_pairs import VethPairs
from weave_cli.router_api.aio import AsyncRouterClient

log = logging.getLogger(__name__)

#: Address spaces of Docker's own IPAM driver, which does not coordinate with other hosts.
_DOCKER_ADDRESS_SPACES: Final = frozenset({"LocalDefault", "GlobalDefault"})
#: After a network is deleted, its containers' interfaces remain for up to a second.
_REMOVAL_DELAY_S: Final = 3.0


@dataclass(frozen=True)
class NetworkDriver:
    """Handles the NetworkDriver calls of one driver."""

    name: str
    #: Whether Docker shares the driver's networks between hosts.
    is_global: bool
    journal: Journal
    links: VethPairs
    addresses: AddressRunner
    endpoints: LocalEndpoints
    admission: EndpointPolicy
    gateway: GatewayKeeper
    joins: Joins
    unused_devices: UnusedDevices

    def calls(self) -> dict[str, CallHandler]:
        return {
            "NetworkDriver.DiscoverNew": always({}),
            "NetworkDriver.DiscoverDelete": always({}),
            "NetworkDriver.ProgramExternalConnectivity": always({}),
            "NetworkDriver.RevokeExternalConnectivity": always({}),
            "NetworkDriver.FreeNetwork": always({}),
            "NetworkDriver.Leave": self.joins.leave,
            "NetworkDriver.GetCapabilities": always({"Scope": "global" if self.is_global else "local"}),
            "NetworkDriver.AllocateNetwork": self.allocate_network,
            "NetworkDriver.CreateNetwork": self.create_network,
            "NetworkDriver.DeleteNetwork": self.delete_network,
            "NetworkDriver.CreateEndpoint": self.create_endpoint,
            "NetworkDriver.EndpointOperInfo": self.joins.endpoint_info,
            "NetworkDriver.DeleteEndpoint": self.delete_endpoint,
            "NetworkDriver.Join": self.joins.join,
        }

    async def allocate_network(self, body: Mapping[str, Any]) -> Reply:
        return {"Options": body.get("Options") or {}}

    async def create_network(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_create_network(body)
        config = parse_config(self.name, request.network_id, request.options)
        self.admission.check_listed(config)
        # Docker creates a swarm's network on a host whenever a task needs it, so it may be an old one.
        if self.name != SWARM_DRIVER and not self.admission.shared_networks.has_defined(request.options):
            check_supported(request.options, is_internal=request.is_internal)
        if unknown := unknown_options(request.options):
            log.warning("network %s: unknown options %s", request.network_id, ", ".join(unknown))
        if not self.is_global and _DOCKER_ADDRESS_SPACES.intersection(request.address_spaces):
            log.warning(
                "network %s gets its addresses from Docker, which may assign the same ones on other hosts:"
                " use --ipam-driver %s",
                request.network_id,
                self.name,
            )
        self.journal.save_network(request.network_id, config._replace(is_internal=request.is_internal))
        return {}

    async def delete_network(self, body: Mapping[str, Any]) -> Reply:
        network_id = protocol.read_network_id(body)
        config = self.journal.find_network(network_id)
        self.journal.remove_network(network_id)
        self.unused_devices.remove_later(config)
        return {}

    async def create_endpoint(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_create_endpoint(body)
        with self.joins.preparing(request.endpoint_id):
            return await self._admit_and_create(request)

    async def _admit_and_create(self, request: CreateEndpointRequest) -> Reply:
        role = await self.admission.admit(self.name, request)
        if request.address and self.addresses.table.is_allocated(request.address, request.network_id):
            # This is the first call that identifies the endpoint, so it decides who gets the address.
            cidr = parse_cidr(request.cidr)
            deadline = read_steady() + DEADLINE_S
            await self.addresses.request(
                GrantRequest(deadline=deadline, required=cidr, endpoint=request.endpoint_id)
            )
        else:
            if request.disables_ipv6:
                # Docker gives this address to the next container, without telling the network driver.
                request = request._replace(address6=None)
            if not self.is_global:
                await self.admission.check_unallocated(request)
        try:
            with self.endpoints.creating(request.endpoint_id):
                mac = await self._create_endpoint(request, role)
                await self._prepare_gateway(request)
        except BaseException:  # includes cancellation: Docker forgets a failed endpoint
            self._forget(request.endpoint_id, request.address)
            raise
        log.debug("endpoint %s: %s %s", request.endpoint_id, request.cidr, mac)
        return protocol.endpoint_reply(request, mac)

    async def _create_endpoint(self, request: CreateEndpointRequest, role: Role) -> str:
        """Record the endpoint and create its interface. Returns the MAC address."""
        entry = self.addresses.table.get(Key(request.address)) if request.address else None
        last_mac = entry.last_mac if entry else ""
        mac = request.mac or request.option_mac or choose_mac(request.address or 0, last_mac, role)
        self.journal.save_endpoint(
            request.endpoint_id,
            request.network_id,
            request.cidr,
            request.interface_name,
            request.address6,
            mac=mac,
        )
        # After saving, because two containers with the same `--ip6` may start at once.
        if request.address6 and await self.endpoints.is_in_use(request.address6, request.endpoint_id):
            raise AddressInUseError(request.address6)
        addresses = filter(None, (request.address, request.address6))
        return await self.links.create(request.endpoint_id, mac, *addresses)

    async def _prepare_gateway(self, request: CreateEndpointRequest) -> None:
        config = self.journal.find_network(request.network_id)
        if config is None or not config.is_internal:
            cidr = "" if request.address is None else request.cidr
            await self.gateway.prepare(cidr, has_ipv6=bool(request.address6))

    async def delete_endpoint(self, body: Mapping[str, Any]) -> Reply:
        endpoint_id = protocol.read_endpoint_id(body)
        self.joins.forget(endpoint_id)
        address = None
        with suppress(UsageError, StoreError):
            address = parse_cidr(self.journal.read_endpoint(endpoint_id).cidr).address
        self._forget(endpoint_id, address)
        return {}

    def _forget(self, endpoint_id: str, address: int | None) -> None:
        config = None
        try:
            network_id = self.journal.read_endpoint(endpoint_id).network
            config = self.journal.find_network(network_id)
            self.journal.mark_endpoint_gone(endpoint_id)
            # Docker 29 does not delete the endpoints from before a power cut, but their pairs are gone.
            if any(map(self.links.exists, self.journal.list_endpoints_on(network_id))):
                config = None  # its devices are still in use
        except WeaveError as error:
            log.error("endpoint %s: %s", endpoint_id, error)
        self.links.delete_later(endpoint_id)
        if address is not None:
            self.addresses.delete_endpoint(address, endpoint_id)
        self.unused_devices.remove_later(config)


@dataclass(frozen=True)
class EndpointPolicy:
    """Decides whether a container may connect, and in which role. Raises WeaveError to refuse it."""

    journal: Journal
    ipam: IpamDriver
    cleaner: Cleaner
    shared_networks: SharedNetworks
    remote_conflicts: RemoteConflicts
    placements: PlacementKeeper
    only_networks: Sequence[str]

    async def admit(self, driver: str, request: CreateEndpointRequest) -> Role:
        """Check the endpoint's network, and return the endpoint's role in it."""
        self.shared_networks.check_start(request.network_id)
        if self.journal.find_network(request.network_id) is None:
            # Created on another host. Use the defaults unless Docker provides the options quickly.
            self.journal.save_network(request.network_id, default_config(driver, request.network_id))
            await self.cleaner.refresh_options()
        config = self.journal.find_network(request.network_id)
        self.check_listed(config)
        container_name = self.ipam.requesters.pop(request.address or 0, "")
        await self.placements.admit(config.isolated_network if config else "", container_name)
        return await self._choose_role(request)

    def check_listed(self, config: NetworkConfig | None) -> None:
        """Refuse a network that `--only-networks` rules out."""
        if self.only_networks and config and config.isolated_network not in list_keys(self.only_networks):
            raise describe_refusal(Use.OTHER_NETWORK, self.only_networks)

    async def check_unallocated(self, request: CreateEndpointRequest) -> None:
        """Refuse addresses that did not come from the router's allocator if another host uses them."""
        config = self.journal.find_network(request.network_id)
        if (
            config is None or config.isolated_network == request.network_id
        ):  # without a shared key, it is local
            return
        network = derive_isolated_network(config.isolated_network) if config.isolated_network else AUTOMATIC
        addresses = [address for address in (request.address, request.address6) if address is not None]
        await self.remote_conflicts.check(network.bridge, addresses)

    async def _choose_role(self, request: CreateEndpointRequest) -> Role:
        """Return the endpoint's role. Raises WeaveError rather than let a container start unfiltered."""
        # The address identifies a network that isolates its containers, even if the journal was lost.
        needs_role = request.address in self.ipam.isolating_addresses
        self.ipam.isolating_addresses.discard(request.address or 0)
        if needs_role and not self._isolates_containers(request.network_id):
            await self.cleaner.refresh_options()
        if self._isolates_containers(request.network_id):
            return choose_role(request)
        if needs_role:
            raise WeaveError(
                "cannot isolate the container: the plugin has no record of its network yet",
                hint="Start the container again.",
            )
        return Role.NONE

    def _isolates_containers(self, network_id: str) -> bool:
        config = self.journal.find_network(network_id)
        return config is not None and config.isolates_containers


class UnusedDevices:
    """Asks the router to remove the devices of isolated networks that were left or deleted."""

    def __init__(self, router: AsyncRouterClient) -> None:
        self._router = router
        self._removals = Tasks("cannot remove the devices of a network")
        self._failed_keys: set[str] = set()

    def remove_later(self, config: NetworkConfig | None) -> None:
        """Remove the network's devices once they are unused."""
        if config is not None and config.isolated_network:
            self._removals.start(self._remove(config.isolated_network))

    def retry_failed(self) -> None:
        """Repeat the requests that the router has missed.

        It would keep the devices for another minute, and refuse `weave network rm` as long as they exist.
        """
        while self._failed_keys:
            self._removals.start(self._remove(self._failed_keys.pop()))

    def cancel(self) -> None:
        self._removals.cancel()

    async def _remove(self, key: str) -> None:
        await asyncio.sleep(_REMOVAL_DELAY_S)
        try:
            await self._router.drop_isolated_network(key)
        except RouterError as error:
            log.info("could not remove the devices of network %s yet: %s", key, error)
            self._failed_keys.add(key)
