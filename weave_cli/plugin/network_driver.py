"""Docker's network driver: connects containers with veth pairs to the bridge of their network.

Docker never repeats CreateNetwork, and ignores failed deletions. So the driver also serves networks that it
has no record of, and deleting something unknown succeeds.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from weave_cli.attach.addresses.grants import AddressInUseError
from weave_cli.attach.addresses.messages import GrantRequest
from weave_cli.attach.addresses.runner import AddressRunner
from weave_cli.attach.addresses.table import Key
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import StoreError, UsageError, WeaveError
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_config import NetworkConfig, default_config, parse_config, unknown_options
from weave_cli.net.network_limit import list_keys
from weave_cli.net.networks import AUTOMATIC, derive_isolated_network
from weave_cli.net.only_networks import describe_refusal
from weave_cli.net.roles import Role
from weave_cli.plugin import protocol
from weave_cli.plugin.endpoint_roles import choose_mac, choose_role
from weave_cli.plugin.hosts_files import HostsFiles
from weave_cli.plugin.ipam.local_endpoints import LocalEndpoints
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.multicast_routes import MulticastRoute, choose_route
from weave_cli.plugin.protocol import CreateEndpointRequest, Reply
from weave_cli.plugin.server import DEADLINE_S, CallHandler, always
from weave_cli.plugin.veth_pairs import VethPairs

log = logging.getLogger(__name__)

#: Address spaces of Docker's own IPAM driver, which does not coordinate with other hosts.
_DOCKER_ADDRESS_SPACES: Final = frozenset({"LocalDefault", "GlobalDefault"})


class NetworkDriver:
    """Handles the NetworkDriver calls of one driver."""

    def __init__(
        self,
        name: str,
        links: VethPairs,
        journal: Journal,
        addresses: AddressRunner,
        endpoints: LocalEndpoints,
        hosts_files: HostsFiles,
        *,
        is_global: bool,
        wants_multicast_route: bool,
        only_networks: Sequence[str],
        isolating_addresses: set[int],
        on_unknown_network: Callable[[], Awaitable[None]],
        on_unused: Callable[[str], None],
        check_network: Callable[[str], None],
        check_other_hosts: Callable[[str, Sequence[int]], Awaitable[None]],
        prepare_gateway: Callable[[str], Awaitable[None]],
        may_be_on_lan: Callable[[str, str], Awaitable[bool]],
    ) -> None:
        """Create the network driver with this name.

        is_global: whether Docker shares the driver's networks between hosts.
        wants_multicast_route: whether to add one on networks whose options leave that open.
        isolating_addresses: those that the IPAM driver has just granted on networks that isolate their
        containers. They identify such a network even if the journal was lost.

        on_unknown_network: awaited when a container joins a network without a record. on_unused:
        called with the key of an isolated network that was deleted or that a container has left.
        check_network: raises UsageError if no container may join the network with this ID.
        check_other_hosts: raises UsageError if another host uses one of the addresses on that bridge.
        prepare_gateway: awaited with a container's CIDR before Docker connects it to its gateway bridge.
        may_be_on_lan: whether the container with this network and endpoint may also be on a LAN.
        """
        self._only_networks = only_networks
        self._prepare_gateway = prepare_gateway
        self._may_be_on_lan = may_be_on_lan
        self._check_network = check_network
        self._check_other_hosts = check_other_hosts
        self._on_unused = on_unused
        self._on_unknown_network = on_unknown_network
        self._isolating_addresses = isolating_addresses
        self._name = name
        self._links = links
        self._journal = journal
        self._addresses = addresses
        self._endpoints = endpoints
        self._hosts_files = hosts_files
        self._is_global = is_global
        self._wants_multicast_route = wants_multicast_route

    def calls(self) -> dict[str, CallHandler]:
        return {
            "NetworkDriver.DiscoverNew": always({}),
            "NetworkDriver.DiscoverDelete": always({}),
            "NetworkDriver.ProgramExternalConnectivity": always({}),
            "NetworkDriver.RevokeExternalConnectivity": always({}),
            "NetworkDriver.FreeNetwork": always({}),
            "NetworkDriver.Leave": self.leave,
            "NetworkDriver.GetCapabilities": always({"Scope": "global" if self._is_global else "local"}),
            "NetworkDriver.AllocateNetwork": self.allocate_network,
            "NetworkDriver.CreateNetwork": self.create_network,
            "NetworkDriver.DeleteNetwork": self.delete_network,
            "NetworkDriver.CreateEndpoint": self.create_endpoint,
            "NetworkDriver.EndpointOperInfo": self.endpoint_info,
            "NetworkDriver.DeleteEndpoint": self.delete_endpoint,
            "NetworkDriver.Join": self.join,
        }

    async def allocate_network(self, body: Mapping[str, Any]) -> Reply:
        return {"Options": body.get("Options") or {}}

    async def create_network(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_create_network(body)
        config = parse_config(self._name, request.network_id, request.options)
        self._check_listed(config)
        if unknown := unknown_options(request.options):
            log.warning("network %s: unknown options %s", request.network_id, ", ".join(unknown))
        if not self._is_global and _DOCKER_ADDRESS_SPACES.intersection(request.address_spaces):
            log.warning(
                "network %s gets its addresses from Docker, which may assign the same ones on other hosts:"
                " use --ipam-driver %s",
                request.network_id,
                self._name,
            )
        self._journal.save_network(request.network_id, config)
        return {}

    async def delete_network(self, body: Mapping[str, Any]) -> Reply:
        network_id = protocol.read_network_id(body)
        config = self._journal.find_network(network_id)
        self._journal.remove_network(network_id)
        if config is not None and config.isolated_network:
            self._on_unused(config.isolated_network)
        return {}

    async def create_endpoint(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_create_endpoint(body)
        self._check_network(request.network_id)
        if self._journal.find_network(request.network_id) is None:
            # Created on another host. Use the defaults unless Docker provides the options quickly.
            self._journal.save_network(request.network_id, default_config(self._name, request.network_id))
            await self._on_unknown_network()
        self._check_listed(self._journal.find_network(request.network_id))
        role = await self._choose_role(request)
        is_ours = (
            self._addresses.table.is_allocated(request.address, request.network_id)
            if request.address
            else False
        )
        if is_ours:
            # This is the first call that identifies the endpoint, so it decides who gets the address.
            cidr = parse_cidr(request.cidr)
            deadline = read_steady() + DEADLINE_S
            await self._addresses.request(
                GrantRequest(deadline=deadline, required=cidr, endpoint=request.endpoint_id)
            )
        else:
            await self._check_unallocated(request)
        try:
            with self._endpoints.creating(request.endpoint_id):
                mac = await self._create_endpoint(request, role)
        except BaseException:  # includes cancellation: Docker forgets a failed endpoint
            self._forget(request.endpoint_id, request.address)
            raise
        log.debug("endpoint %s: %s %s", request.endpoint_id, request.cidr, mac)
        return protocol.endpoint_reply(request, mac)

    def _check_listed(self, config: NetworkConfig | None) -> None:
        """Raise UsageError for a network that `--only-networks` rules out."""
        if self._only_networks and config and config.isolated_network not in list_keys(self._only_networks):
            raise describe_refusal("this network", self._only_networks)

    async def _choose_role(self, request: CreateEndpointRequest) -> Role:
        """Return the endpoint's role. Raises WeaveError rather than let a container start unfiltered."""
        needs_role = request.address in self._isolating_addresses
        self._isolating_addresses.discard(request.address or 0)
        if needs_role and not self._isolates_containers(request.network_id):
            await self._on_unknown_network()
        if self._isolates_containers(request.network_id):
            return choose_role(request)
        if needs_role:
            raise WeaveError(
                "cannot isolate the container: the plugin has no record of its network yet",
                hint="Start the container again.",
            )
        return Role.NONE

    def _isolates_containers(self, network_id: str) -> bool:
        config = self._journal.find_network(network_id)
        return config is not None and config.isolates_containers

    async def _create_endpoint(self, request: CreateEndpointRequest, role: Role) -> str:
        """Record the endpoint and create its interface. Returns the MAC address."""
        entry = self._addresses.table.get(Key(request.address)) if request.address else None
        last_mac = entry.last_mac if entry else ""
        mac = request.mac or request.option_mac or choose_mac(request.address or 0, last_mac, role)
        self._journal.save_endpoint(
            request.endpoint_id,
            request.network_id,
            request.cidr,
            request.interface_name,
            request.address6,
            mac=mac,
        )
        # After saving, because two containers with the same `--ip6` may start at once.
        if request.address6 and await self._endpoints.is_in_use(request.address6, request.endpoint_id):
            raise AddressInUseError(request.address6)
        addresses = filter(None, (request.address, request.address6))
        return await self._links.create(request.endpoint_id, mac, *addresses)

    async def _check_unallocated(self, request: CreateEndpointRequest) -> None:
        """Refuse addresses that did not come from the router's allocator if another host uses them."""
        config = self._journal.find_network(request.network_id)
        if self._is_global or config is None:
            return
        if config.isolated_network == request.network_id:  # it exists on this host only
            return
        network = derive_isolated_network(config.isolated_network) if config.isolated_network else AUTOMATIC
        addresses = [address for address in (request.address, request.address6) if address is not None]
        await self._check_other_hosts(network.bridge, addresses)

    async def delete_endpoint(self, body: Mapping[str, Any]) -> Reply:
        endpoint_id = protocol.read_endpoint_id(body)
        address = None
        with suppress(UsageError, StoreError):
            address = parse_cidr(self._journal.read_endpoint(endpoint_id).cidr).address
        self._forget(endpoint_id, address)
        return {}

    async def join(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_join(body)
        config = self._journal.find_network(request.network_id)
        if config and config.isolates_containers and not self._journal.read_endpoint(request.endpoint_id).mac:
            raise WeaveError(
                "cannot isolate the container: the plugin has no record of its role",
                hint="Restart the container.",
            )
        await self._prepare_gateway(self._journal.read_endpoint(request.endpoint_id).cidr)
        route = choose_route(config, allows_fallback=self._wants_multicast_route)
        if route is MulticastRoute.FALLBACK and await self._may_be_on_lan(
            request.network_id, request.endpoint_id
        ):
            route = None
        if route and self._journal.has_route(request.sandbox, route, excluding=request.endpoint_id):
            route = None  # Docker rejects a second network with the same route in a container
        self._journal.save_join(request.endpoint_id, request.sandbox, route=route)
        await self._links.ensure_guest(request.endpoint_id)
        reply = protocol.join_reply(request.endpoint_id, multicast_route=route)
        name = self._journal.read_endpoint(request.endpoint_id).interface
        if name and not protocol.choose_name(reply, name):
            log.info(
                "Docker before 29.8 ignores the interface name %s: it supports only names that end in 0", name
            )
        self._hosts_files.on_join(request.endpoint_id)
        return reply

    async def endpoint_info(self, body: Mapping[str, Any]) -> Reply:
        await self._update_hosts_file(self._hosts_files.correct, body)
        return {"Value": {}}

    async def leave(self, body: Mapping[str, Any]) -> Reply:
        await self._update_hosts_file(self._hosts_files.remove, body)
        return {}

    async def _update_hosts_file(
        self, update: Callable[[str, str], Awaitable[None]], body: Mapping[str, Any]
    ) -> None:
        """Call `update` with the ID and address of the request's endpoint.

        The call succeeds even for an unknown endpoint, or if the journal cannot be read.
        """
        with suppress(WeaveError):
            endpoint_id = protocol.read_endpoint_id(body)
            await update(endpoint_id, self._journal.read_endpoint(endpoint_id).cidr.partition("/")[0])

    def _forget(self, endpoint_id: str, address: int | None) -> None:
        config = None
        try:
            config = self._journal.find_network(self._journal.read_endpoint(endpoint_id).network)
            self._journal.mark_endpoint_gone(endpoint_id)
        except WeaveError as error:
            log.error("endpoint %s: %s", endpoint_id, error)
        self._links.delete_later(endpoint_id)
        if address is not None:
            self._addresses.delete_endpoint(address, endpoint_id)
        if config is not None and config.isolated_network:
            self._on_unused(config.isolated_network)
