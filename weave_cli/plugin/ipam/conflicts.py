"""Finds out whether another container of this host has an address, or is about to have it.

The router cannot tell: it does not know the container, so to the router a second request for an address
looks like the first one repeated. Here an address is taken from the moment that it is granted:

- Until Docker creates the endpoint, the grant counts, but only for a few seconds. Docker may have been killed
  in between, and then the container must get its address again.
- Afterwards the endpoint counts, for as long as it exists.
- Then Docker releases the address. A request for it waits for that, again for a few seconds at most: a
  release does not name the container.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from weave_cli.base.errors import DockerError, UsageError, describe_error
from weave_cli.daemon.timeouts import wait_for_event
from weave_cli.host.devices.veth import is_link_present
from weave_cli.net.addresses import format_address
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import guest_link, host_link

log = logging.getLogger(__name__)

#: Docker creates the endpoint at once, after it has written to its own database.
_GRANT_S: Final = 3.0
#: Docker does not answer while it starts.
_DOCKER_LIMIT_S: Final = 2.0


class ConflictDetector:
    """The grants and endpoints of this host, by address."""

    def __init__(
        self,
        journal: Journal,
        has_endpoint: Callable[[str, str], Awaitable[bool]],
        *,
        is_link_present: Callable[[str], bool] = is_link_present,
        is_unrecorded_in_use: Callable[[int], bool] = lambda address: False,
        grant_s: float = _GRANT_S,
    ) -> None:
        """has_endpoint: asks Docker whether a network has an endpoint; raises DockerError.

        is_link_present: does this host have a network interface of that name?
        is_unrecorded_in_use: does an endpoint that is missing from the journal have the address?
        """
        self._journal = journal
        self._has_endpoint = has_endpoint
        self._is_link_present = is_link_present
        self._is_unrecorded_in_use = is_unrecorded_in_use
        self._grant_s = grant_s
        self._grants: dict[int, asyncio.Event] = {}
        """Addresses without endpoint that a container has; the event is set when that ends."""
        self._grantees: dict[int, str] = {}
        """The container names of grants, if Docker has sent them."""
        self._endpoints = 0
        self._endpoint_added = asyncio.Event()

    def count_endpoint(self) -> None:
        """Docker has told us of an endpoint of a container that starts."""
        self._endpoints += 1
        self._endpoint_added.set()
        self._endpoint_added = asyncio.Event()

    async def wait_for_endpoints(self, count: int) -> None:
        """Return after so many more endpoints."""
        last = self._endpoints + count
        while self._endpoints < last:
            await self._endpoint_added.wait()

    async def grant(self, address: int, *, besides: str = "") -> None:
        """Reserve the address for the container that asks now. Raises UsageError if another one has it."""
        while (earlier := self._grants.get(address)) is not None:
            await wait_for_event(earlier, self._grant_s)
            if self._grants.get(address) is earlier:
                self.end_grant(address)
        ours = self._grants[address] = asyncio.Event()
        try:
            await self.check(address, besides=besides)
        except BaseException:
            if self._grants.get(address) is ours:
                self.end_grant(address)
            raise

    def hold_back(self, address: int) -> None:
        """Docker is about to create an endpoint with the address, or to release it."""
        self._grants.setdefault(address, asyncio.Event())

    def name_grant(self, address: int, container_name: str) -> None:
        """Remember which container the address is for, until the grant ends."""
        if (stale := self.find_grant(container_name)) is not None:  # Docker was killed during that start
            del self._grantees[stale]
        self._grantees[address] = container_name

    def find_grant(self, container_name: str) -> int | None:
        """The IPv4 address of the endpoint that Docker is about to create for the container."""
        return next((address for address, name in self._grantees.items() if name == container_name), None)

    def end_grant(self, address: int) -> None:
        """The address has an endpoint now, or nobody wants it any more."""
        self._grantees.pop(address, None)
        if (ended := self._grants.pop(address, None)) is not None:
            ended.set()

    def list_connected(self) -> frozenset[str]:
        """Addresses whose interface is in a container, in dotted form."""
        return frozenset(
            address
            for endpoint_id, address in self._journal.list_endpoint_addresses()
            if self._is_link_present(host_link(endpoint_id))
            and not self._is_link_present(guest_link(endpoint_id))
        )

    async def check(self, address: int, *, besides: str = "") -> None:
        """Raises UsageError if an endpoint has the address, other than `besides`."""
        if await self.has_user(address, besides=besides):
            raise UsageError(f"address {format_address(address)} is in use by another container of this host")

    async def has_user(self, address: int, *, besides: str = "") -> bool:
        """Does an endpoint have the address? If none has, the caller may rely on that until it awaits."""
        gone = {besides}
        while True:
            rest = [one for one in self._journal.list_endpoints_at(address) if one not in gone]
            if not rest:
                return self._is_unrecorded_in_use(address)
            if await self._is_alive(rest[0]):
                return True
            gone.add(rest[0])

    async def _is_alive(self, endpoint_id: str) -> bool:
        """False for an endpoint that Docker deleted while the plugin was away.

        Its container's end is then back on the host, where it also is for a moment when the container starts.
        """
        if not self._is_link_present(host_link(endpoint_id)):
            return False
        if not self._is_link_present(guest_link(endpoint_id)):
            return True
        endpoint = self._journal.read_endpoint(endpoint_id)
        try:
            async with asyncio.timeout(_DOCKER_LIMIT_S):
                return await self._has_endpoint(endpoint.network, endpoint_id)
        except (DockerError, TimeoutError) as error:
            log.info("cannot ask Docker about endpoint %s: %s", endpoint_id, describe_error(error))
            return not endpoint.sandbox
