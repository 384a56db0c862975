"""Docker's IPAM driver: translates its calls for the address core (addresses/).

IPv6 addresses are derived from the container's IPv4 address, or random, so they are not recorded or released.
"""

from __future__ import annotations

import logging
import secrets
from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from weave_cli.addresses.grants import AddressInUseError
from weave_cli.addresses.messages import GrantRequest
from weave_cli.addresses.runner import AddressRunner
from weave_cli.base.clock import read_steady
from weave_cli.base.constants import EXPOSE_OWNER
from weave_cli.base.errors import RouterError, UsageError, WeaveError
from weave_cli.net.addresses import Cidr, format_address, is_ipv6, parse_address
from weave_cli.net.container_isolation import POOL_ID_SUFFIX
from weave_cli.net.ipv6 import choose_address6, derive_address6, derive_subnet6, find_ipv4
from weave_cli.plugin import protocol
from weave_cli.plugin.ipam.last_address import StartGuesser
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import AddressRequest, Pool, Reply
from weave_cli.plugin.server import CallHandler, always
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.exhaustion import describe_exhaustion, describe_remedy, describe_unreachable_owners
from weave_cli.router_api.responses import AllocatorState

log = logging.getLogger(__name__)

#: Shorter than the server's deadline, which leaves time to ask the allocator for the reason.
_ALLOCATION_LIMIT_S: Final = 8.5
#: This many requests for a default pool within this time, without a new network, mean that Docker rejects it.
_POOL_REPEATS: Final = 50
_POOL_REPEATS_S: Final = 60.0


class IpamDriver:
    def __init__(
        self,
        router: AsyncRouterClient,
        journal: Journal,
        addresses: AddressRunner,
        starts: StartGuesser,
        *,
        limit_s: float = _ALLOCATION_LIMIT_S,
    ) -> None:
        self._router = router
        self._journal = journal
        self._addresses = addresses
        self._starts = starts
        self._limit_s = limit_s
        self._default_pools: deque[float] = deque(maxlen=_POOL_REPEATS)
        """Times of Docker's requests for a default pool since the last new network."""
        self._networks = 0
        self.isolating_addresses: set[int] = set()
        """Addresses on networks that isolate their containers, until the network driver has seen them."""
        self.requesters: dict[int, str] = {}
        """The names of the containers that have just got these addresses, from Docker 29 on."""

    def calls(self) -> dict[str, CallHandler]:
        return {
            "IpamDriver.GetCapabilities": always(
                {"RequiresMACAddress": False, "RequiresRequestReplay": False}
            ),
            "IpamDriver.GetDefaultAddressSpaces": always(
                {"LocalDefaultAddressSpace": "weavelocal", "GlobalDefaultAddressSpace": "weaveglobal"}
            ),
            "IpamDriver.RequestPool": self.request_pool,
            "IpamDriver.ReleasePool": self.release_pool,
            "IpamDriver.RequestAddress": self.request_address,
            "IpamDriver.ReleaseAddress": self.release_address,
        }

    async def request_pool(self, body: Mapping[str, Any]) -> Reply:
        """Handle RequestPool: return the requested subnet, or the default one.

        Nothing is reserved. The pools of several networks may overlap, but their addresses do not.
        """
        request = protocol.parse_pool_request(body)
        subnet = request.subnet
        if subnet is None:
            subnet = await (
                _find_default_subnet6(self._router) if request.is_ipv6 else self._router.default_subnet()
            )
            self._check_pool_accepted(subnet)
        pool = Pool(subnet=subnet, ip_range=request.ip_range or subnet)
        return protocol.pool_reply(pool, POOL_ID_SUFFIX if request.isolates_containers else "")

    async def release_pool(self, _body: Mapping[str, Any]) -> Reply:
        self._default_pools.clear()
        return {}

    async def request_address(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_address_request(body)
        pool = request.pool
        if pool is None:
            cidr = await self._request(GrantRequest(deadline=read_steady() + self._limit_s))
            return protocol.address_reply(cidr.address, cidr.prefix_len)
        if pool.is_ipv6:
            if request.address and await self._addresses.is_in_use(request.address):
                raise AddressInUseError(request.address)
            ipv4 = self._addresses.table.find_grant(request.container_name)  # Docker requests IPv4 first
            address = await _choose_ipv6(self._router, request, pool, ipv4)
        elif request.is_gateway and request.address in (None, pool.subnet.address):
            # Docker 29 shows the placeholder, so tools that copy a network ask for it.
            address = pool.subnet.address
        else:
            address = await self._choose_ipv4(request, pool)
            self.requesters[address] = request.container_name
            if request.isolates_containers:
                self.isolating_addresses.add(address)
            else:
                self.isolating_addresses.discard(address)
        return protocol.address_reply(address, pool.subnet.prefix_len)

    async def release_address(self, body: Mapping[str, Any]) -> Reply:
        """Handle ReleaseAddress. It succeeds immediately, because Docker ignores failures."""
        pool_id, text = protocol.read_release(body)
        if is_ipv6(text):
            return {}
        try:
            address = parse_address(text)
            pool = protocol.parse_pool_id(pool_id)
        except UsageError as error:
            log.warning("ignored a release: %s", error)
            return {}
        if pool is not None and address == pool.subnet.address:
            return {}  # the placeholder gateway was never allocated
        self.requesters.pop(address, None)
        self._addresses.release(Cidr(address, pool.subnet.prefix_len if pool else Cidr.BITS))
        return {}

    def _check_pool_accepted(self, subnet: Cidr) -> None:
        """Raise UsageError if Docker keeps rejecting the default pool, which would loop forever.

        Docker rejects it if a route of the host overlaps, and expects a different pool next time (moby's
        requestPoolHelper).
        """
        networks = len(self._journal.list_networks())
        if networks != self._networks:
            self._networks = networks
            self._default_pools.clear()
        now = read_steady()
        self._default_pools.append(now)
        if len(self._default_pools) == _POOL_REPEATS and now - self._default_pools[0] < _POOL_REPEATS_S:
            self._default_pools.clear()
            raise UsageError(
                f"Docker rejects the default subnet {subnet} because a route of this host overlaps it"
                f" ('weave expose' adds one): specify it with --subnet {subnet}"
            )

    async def _choose_ipv4(self, request: AddressRequest, pool: Pool) -> int:
        deadline = read_steady() + self._limit_s
        required = last = inherited = None
        if request.address is None:
            last = await self._starts.find_last_address(pool, request.container_name)
            if last is None:
                inherited = await self._starts.find_inherited_address(pool, request.container_name)
        elif request.is_gateway or request.address in pool.subnet.usable:
            required = Cidr(request.address, pool.subnet.prefix_len)
        else:
            raise UsageError(
                f"{format_address(request.address)} is the first or last address of subnet"
                f" {pool.subnet}, which no container can have"
            )
        cidr = await self._request(
            GrantRequest(
                deadline=deadline,
                subnet=pool.subnet,
                ip_range=pool.ip_range,
                required=required,
                preferred=last.cidr if last else None,
                has_yielded=bool(last and last.yielded_to),
                inherited=inherited,
                is_gateway=request.is_gateway,
                container_name=request.container_name,
            )
        )
        return cidr.address

    async def _request(self, request: GrantRequest) -> Cidr:
        """Return the granted address, or raise an error that is worded for the user of `docker run`."""
        try:
            return await self._addresses.request(request)
        except TimeoutError:
            raise RouterError(await self._explain_timeout(request)) from None
        except AddressInUseError as error:
            raise AddressInUseError(error.address, await self._addresses.find_user(error.address)) from None
        except RequestRefusedError as error:
            if request.is_gateway and request.required and error.reason is Reason.OWNED_BY_PEER:
                # The same network exists there. No container uses the gateway, so hosts can share it.
                return request.required
            raise _explain_refusal(error, request.required) from None

    async def _explain_timeout(self, request: GrantRequest) -> str:
        where = f" in {request.ip_range}" if request.ip_range else ""
        summary = f"no address{where} within {self._limit_s:.0f} s"
        wanted = Cidr(request.required.address, Cidr.BITS) if request.required else request.ip_range
        try:
            status = await self._router.get_allocator_status()
            hosts = await self._router.list_unreachable_owners(wanted)
        except RouterError as error:
            return f"{summary}: {error}"
        if status.state is not AllocatorState.READY:  # otherwise it is only slow, and may allocate any moment
            self._addresses.cancel_allocations()
        if status.state is AllocatorState.DISABLED:
            return f"{summary}: the router runs without an allocator"
        if hosts and request.required:
            return (
                f"cannot get address {format_address(request.required.address)}: it belongs to {hosts[0]},"
                f" which is unreachable; choose another address, or {describe_remedy(hosts[0])}"
            )
        if hosts:
            return f"{summary}: allocator status: {describe_unreachable_owners(hosts)}"
        if status.state is AllocatorState.EXHAUSTED and request.required is None:
            if reason := status.withheld.get(str(request.ip_range)):
                return f"{summary}: its free addresses are withheld, because {reason}; run 'weave doctor'"
            cause = describe_exhaustion(is_ip_range=request.ip_range != request.subnet)
            return f"{summary}: allocator status: {cause}"
        if status.state is not AllocatorState.READY or request.preferred:  # no other host was asked
            return f"{summary}: allocator status: {status.description}"
        if request.required is None:
            return f"{summary}: allocator status: all peers with free addresses are busy or unreachable"
        return (
            f"cannot get address {format_address(request.required.address)}: the host that owns it"
            " does not respond; see 'weave status'"
        )


def _explain_refusal(error: RequestRefusedError, required: Cidr | None) -> WeaveError:
    """Add a remedy to the router's error, or name the command that assigned the address."""
    if error.reason is Reason.SUBNET_OUT_OF_RANGE:
        return UsageError(
            f"{error.message}: set the container's address with --ip, or create the network with a"
            " --subnet within that range"
        )
    if required is None or not error.owner:
        return error
    address = format_address(required.address)
    owner = error.owner
    if owner == EXPOSE_OWNER:
        return UsageError(f"this host has address {address} itself, from 'weave expose'")
    return UsageError(f"address {address} is in use by container {owner[:12]}, from 'weave attach'")


async def _find_default_subnet6(router: AsyncRouterClient) -> Cidr:
    """Return the subnet for a network that has `--ipv6` but no IPv6 subnet.

    This works even if the router was launched without `--ipv6`.
    """
    return await router.find_subnet6() or derive_subnet6(await router.default_subnet())


async def _choose_ipv6(
    router: AsyncRouterClient, request: AddressRequest, pool: Pool, ipv4: int | None
) -> int:
    """Choose an endpoint's IPv6 address, or validate the requested one.

    ipv4: the address of the same endpoint, if it is known.

    Raises UsageError for an address from `--ip6` that is reserved or in use.
    """
    address = request.address
    if request.is_gateway:  # no container uses it
        return address or pool.subnet.address
    if address is None and ipv4 is not None:
        return derive_address6(pool.ip_range, ipv4).address
    if address is None:
        return choose_address6(pool.ip_range, secrets.randbits)
    if address == pool.subnet.address or find_ipv4(address) is not None:
        raise UsageError(f"address {format_address(address)} is reserved: choose another one")
    try:
        names = await router.list_names()
        own_name = await router.own_name()
    except RouterError as error:
        log.info("cannot check whether another host has %s: %s", format_address(address), error)
        return address
    for name in names:
        if name.address == address and name.origin != own_name and not name.container.startswith("weave:"):
            raise UsageError(
                f"address {format_address(address)} is in use by {name.fqdn.rstrip('.')} on another host"
            )
    return address
