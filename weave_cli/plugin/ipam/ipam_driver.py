"""Docker's IPAM driver: takes addresses from the router's allocator.

Docker's releases do not name the container, nor do its requests before version 29. So the router records each
address under an owner that is the address itself, in dotted form.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from weave_cli.attach.registrar.router_monitor import StartupGrace
from weave_cli.base.errors import RouterError, StoreError, UsageError, WeaveError, describe_error
from weave_cli.base.names import ANONYMOUS_OWNER, EXPOSE_OWNER
from weave_cli.net.addresses import Cidr, Range, format_address, is_ipv6, parse_address
from weave_cli.plugin import protocol
from weave_cli.plugin.ipam.address_keeper import AddressKeeper
from weave_cli.plugin.ipam.allocations import PendingAllocations, ReleaseQueue
from weave_cli.plugin.ipam.conflicts import ConflictDetector
from weave_cli.plugin.ipam.ipv6_addresses import choose_ipv6, find_default_subnet6
from weave_cli.plugin.ipam.start_detection import StartDetector
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import AddressRequest, Pool, Reply
from weave_cli.plugin.server import CallHandler, always
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachable

log = logging.getLogger(__name__)

#: Shorter than the server's deadline, which leaves time to ask the allocator for the reason.
_ALLOCATION_LIMIT_S: Final = 8.5
#: Other hosts answer within that time if they have free addresses.
_PATIENCE_S: Final = 1.0
#: That many requests for a default pool within this time, and no new network: Docker rejects the pool each
#: time.
_POOL_REPEATS: Final = 50
_POOL_REPEATS_S: Final = 60.0
#: The allocator's status while somebody waits for a free address.
_NONE_FREE: Final = "waiting for IP(s) to become available"
#: Parts of the router's error messages for a subnet outside its range, and for an address of another host.
_OUT_OF_RANGE: Final = " out of bounds: "
_OF_ANOTHER_HOST: Final = " is owned by other peer "
#: Followed by an owner other than Docker.
_OF_ANOTHER_OWNER: Final = re.compile(r" (?:is already owned|already in use) by (\S+)")


class IpamDriver:
    def __init__(
        self,
        router: AsyncRouterClient,
        journal: Journal,
        releases: ReleaseQueue,
        startup: StartupGrace,
        conflicts: ConflictDetector,
        keeper: AddressKeeper,
        starts: StartDetector,
        *,
        limit_s: float = _ALLOCATION_LIMIT_S,
    ) -> None:
        self._router = router
        self._journal = journal
        self._releases = releases
        self._startup = startup
        self._pending = PendingAllocations(self._release_late)
        self._conflicts = conflicts
        self._keeper = keeper
        self._starts = starts
        self._limit_s = limit_s
        self._default_pools: deque[float] = deque(maxlen=_POOL_REPEATS)
        """Times of Docker's requests for a default pool since the last new network."""
        self._networks = 0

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

    async def close(self) -> None:
        await self._pending.close()

    async def request_pool(self, body: Mapping[str, Any]) -> Reply:
        """Reserves nothing: pools of several networks may overlap, their addresses do not."""
        request = protocol.parse_pool_request(body)
        subnet = request.subnet
        if subnet is None:
            subnet = await (
                find_default_subnet6(self._router) if request.is_ipv6 else self._router.default_subnet()
            )
            self._check_pool_accepted(subnet)
        return protocol.pool_reply(Pool(subnet=subnet, part=request.part or subnet))

    async def release_pool(self, _body: Mapping[str, Any]) -> Reply:
        self._default_pools.clear()
        return {}

    async def request_address(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_address_request(body)
        if request.pool is not None and request.pool.is_ipv6:
            ipv4 = self._conflicts.find_grant(request.container_name)  # Docker asks for that one first
            address = await choose_ipv6(self._router, request, request.pool, ipv4)
            return protocol.address_reply(address, request.pool.subnet.prefix_len)
        if request.is_gateway and request.address is None and request.pool is not None:
            return protocol.address_reply(request.pool.subnet.address, request.pool.subnet.prefix_len)
        async with self._releases.paused():
            try:
                async with asyncio.timeout(self._limit_s + _PATIENCE_S):
                    cidr = await self._acquire(request)
            except TimeoutError:  # it waited for an earlier claim of the address first
                raise RouterError(await self._explain_wait(request)) from None
            except RouterError as error:
                if not (request.is_gateway and request.pool and request.address):
                    raise
                if _OF_ANOTHER_HOST not in error.message:
                    raise
                # The same network exists there. No container uses the gateway, so hosts can share it.
                return protocol.address_reply(request.address, request.pool.subnet.prefix_len)
        if request.container_name:
            self._conflicts.name_grant(cidr.address, request.container_name)
        return protocol.address_reply(cidr.address, cidr.prefix_len)

    async def release_address(self, body: Mapping[str, Any]) -> Reply:
        """Succeeds immediately, because Docker ignores failures.

        If the plugin is killed before the router learns of the release, the reconciler finds the address.
        """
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
        self._conflicts.end_grant(address)
        if await self._conflicts.has_user(address):
            log.info("kept %s: a container uses it, and another one failed to start", format_address(address))
        elif not self._keeper.keep(address):
            self._releases.release_in_background(address)
        return {}

    def _check_pool_accepted(self, subnet: Cidr) -> None:
        """Raises UsageError if Docker rejects the default pool again and again, which would never end.

        Docker rejects it if a route of the host overlaps, and expects a different pool next time (moby's
        requestPoolHelper).
        """
        networks = len(self._journal.list_networks())
        if networks != self._networks:
            self._networks = networks
            self._default_pools.clear()
        now = asyncio.get_running_loop().time()
        self._default_pools.append(now)
        if len(self._default_pools) == _POOL_REPEATS and now - self._default_pools[0] < _POOL_REPEATS_S:
            self._default_pools.clear()
            raise UsageError(
                f"Docker rejects the default subnet {subnet} because a route of this host overlaps it"
                f" ('weave expose' adds one): specify it with --subnet {subnet}"
            )

    async def _acquire(self, request: AddressRequest) -> Cidr:
        """Allocate or claim an address that no container of this host has, and record it."""
        address = None if request.pool is None else request.address
        if request.pool is None or address is None:
            if request.pool is not None and (cidr := await self._find_last_address(request, request.pool)):
                return cidr
            await self._keeper.wait_for_reservations()
            return await self._allocate(request)
        if request.is_gateway:
            await self._conflicts.check(address)
            return await self._claim(request, address)
        if address not in request.pool.subnet.usable:
            raise UsageError(
                f"{format_address(address)} is the first or last address of subnet"
                f" {request.pool.subnet}, which no container can have"
            )
        await self._conflicts.grant(address)
        try:
            return await self._claim(request, address)
        except BaseException:
            self._conflicts.end_grant(address)
            raise

    async def _allocate(self, request: AddressRequest) -> Cidr:
        while True:
            with self._releases.noting() as touched:
                cidr = await self._wait_for_router(request)
                is_used = await self._conflicts.has_user(cidr.address)
            if is_used:
                log.warning("a container uses %s, which the router had lost: allocating another one", cidr)
                self._save(cidr)
                continue
            self._conflicts.hold_back(cidr.address)
            if cidr.address not in touched or request.pool is None:
                self._save(cidr)
                return cidr
            with suppress(RouterError):  # another host has it by now
                return await self._claim(
                    request._replace(address=cidr.address, is_optional=True), cidr.address
                )
            self._conflicts.end_grant(cidr.address)

    async def _find_last_address(self, request: AddressRequest, pool: Pool) -> Cidr | None:
        """Claim the address that the starting container had last, if it is known and free.

        The claim does not wait for other hosts, so it needs no shorter time limit than a new address.
        """
        last = await self._starts.find_last_address(pool, request.container_name)
        if last is None:
            return None
        try:
            return await self._acquire(request._replace(address=last.address, is_optional=True))
        except (RouterError, UsageError) as error:
            log.info("a container does not get its last address %s again: %s", last, describe_error(error))
            return None

    async def _claim(self, request: AddressRequest, address: int) -> Cidr:
        while True:
            await self._releases.wait_until_released(address)
            with self._releases.noting() as touched:
                cidr = await self._wait_for_router(request)
            if address not in touched:
                self._save(cidr)
                return cidr

    async def _wait_for_router(self, request: AddressRequest) -> Cidr:
        """Raises RouterError with the reason if it takes too long."""
        making_room = None
        if request.address is None and request.pool is not None:
            making_room = asyncio.create_task(self._make_room(request.pool.part.network))
        key = request._replace(container_name="")  # any container may take over an abandoned allocation
        try:
            return await self._pending.allocate(key, partial(self._retry_at_boot, request), self._limit_s)
        except TimeoutError:
            raise RouterError(await self._explain_wait(request)) from None
        finally:
            if making_room is not None:
                making_room.cancel()

    async def _make_room(self, part: Range) -> None:
        """Release kept addresses once the router has no others: it may also be slow, paused or starting."""
        while True:
            await asyncio.sleep(_PATIENCE_S)
            try:
                if await self._router.allocator_status() == _NONE_FREE:
                    self._keeper.release_spare(part)
            except (RouterError, StoreError) as error:
                log.debug("cannot find out whether addresses are free: %s", error)

    async def _retry_at_boot(self, request: AddressRequest) -> Cidr:
        return await self._startup.retry(partial(self._ask_router, request), RouterUnreachable)

    async def _ask_router(self, request: AddressRequest) -> Cidr:
        if request.pool is None:
            return await self._router.allocate()
        if request.address is None:
            try:
                got = await self._router.allocate(request.pool.part)
            except RouterError as error:
                if _OUT_OF_RANGE not in error.message:
                    raise
                raise UsageError(
                    f"{error.message}: set the container's address with --ip, or create the network with a"
                    " --subnet within that range"
                ) from None
            return Cidr(got.address, request.pool.subnet.prefix_len)
        wanted = Cidr(request.address, request.pool.subnet.prefix_len)
        # Every owner shares its address with an anonymous one, and a host may be the gateway of a network.
        owner = ANONYMOUS_OWNER if request.is_gateway else format_address(wanted.address)
        try:
            await self._router.claim(wanted, ident=owner, local_only=request.is_optional)
        except RouterError as error:
            raise _explain_owner(error, wanted) from None
        return wanted

    def _release_late(self, address: int) -> None:
        """Release an address that came too late, unless it has been given to another container since."""
        try:
            is_held = self._journal.find_serial(address) is not None
        except StoreError as error:
            log.error("could not release address %s: %s", format_address(address), error)
            return
        if not is_held:
            self._releases.enqueue(address)

    async def _explain_wait(self, request: AddressRequest) -> str:
        where = f" in {request.pool.part}" if request.pool else ""
        waited = f"no address{where} within {self._limit_s:.0f} s"
        try:
            status = await self._router.allocator_status()
        except RouterError as error:
            return f"{waited}: {error}"
        if status == "ready" and request.address is not None:
            return (
                f"cannot get address {format_address(request.address)}: the host that owns it"
                " does not answer; see 'weave status'"
            )
        if status == "ready":
            status = "all peers with free addresses are busy or unreachable"
        return (
            f"{waited}: allocator status: {status}"
            if status
            else f"{waited}: the router runs without an allocator"
        )

    def _save(self, cidr: Cidr) -> None:
        try:
            self._journal.save_address(cidr.address, cidr.prefix_len)
        except WeaveError:
            self._releases.enqueue(cidr.address)
            raise


def _explain_owner(problem: RouterError, wanted: Cidr) -> WeaveError:
    """Say which command gave the address to its owner, if it is one of this host."""
    found = _OF_ANOTHER_OWNER.search(problem.message)
    if found is None:
        return problem
    address, owner = format_address(wanted.address), found[1]
    if owner == EXPOSE_OWNER:
        return UsageError(f"this host has address {address} itself, from 'weave expose'")
    return UsageError(f"address {address} is in use by container {owner[:12]}, from 'weave attach'")
