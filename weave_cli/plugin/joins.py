"""Docker's calls that put an endpoint into its container, and take it out again.

If Join fails, Docker 29 deletes the network from the container's settings, with its aliases and fixed address
(moby issue 51758). It keeps them if CreateEndpoint fails. So Join only describes what CreateEndpoint has
prepared: it goes on without Docker's API and on a full disk, and the plugin does not stop between the two.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from weave_cli.base.errors import HostError, StoreError, WeaveError
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin import protocol
from weave_cli.plugin.hosts_files import HostsFiles
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.lan_members import LanMembers
from weave_cli.plugin.multicast_routes import MulticastRoute, choose_route
from weave_cli.plugin.protocol import JoinRequest, Reply

log = logging.getLogger(__name__)

#: Join never comes if Docker is killed after CreateEndpoint.
_PENDING_LIMIT_S: Final = 3.0
_POLL_S: Final = 0.01


@dataclass(frozen=True)
class Joins:
    """Prepares the container of an endpoint: its multicast route, interface name and /etc/hosts."""

    journal: Journal
    lan_members: LanMembers
    hosts_files: HostsFiles
    wants_multicast_route: bool
    """Whether to add one on networks whose options leave that open."""
    _pending: set[str] = field(default_factory=set, init=False)
    """The endpoints whose Join is yet to come."""

    @contextmanager
    def preparing(self, endpoint_id: str) -> Iterator[None]:
        """Expect the endpoint's Join, unless the block fails."""
        self._pending.add(endpoint_id)
        try:
            yield
        except BaseException:
            self.forget(endpoint_id)
            raise

    def forget(self, endpoint_id: str) -> None:
        self._pending.discard(endpoint_id)

    async def wait_for_pending(self) -> None:
        """Return at a moment when the plugin can stop without missing a Join, or after a few seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_PENDING_LIMIT_S):
                while self._pending:  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S)

    async def join(self, body: Mapping[str, Any]) -> Reply:
        request = protocol.parse_join(body)
        self.forget(request.endpoint_id)
        config = self.journal.find_network(request.network_id)
        endpoint = self.journal.read_endpoint(request.endpoint_id)
        # Docker may join an endpoint again whose record is from 0.5.0 or earlier, and has no MAC address.
        if config and config.isolates_containers and not endpoint.mac:  # the MAC address encodes the role
            raise WeaveError(
                "cannot isolate the container: the plugin has no record of its role",
                hint="Restart the container.",
            )
        route = await self._assign_route(request, config)
        reply = protocol.join_reply(request.endpoint_id, multicast_route=route)
        name = endpoint.interface
        if name and not protocol.choose_name(reply, name):
            log.info(
                "Docker before 29.8 ignores the interface name %s: it supports only names that end in 0", name
            )
        self.hosts_files.on_join(request.endpoint_id)
        return reply

    async def _assign_route(
        self, request: JoinRequest, config: NetworkConfig | None
    ) -> MulticastRoute | None:
        """Record the Join, and return its route. One that cannot be recorded might be given twice."""
        try:
            route = await self._find_route(request, config)
            self.journal.save_join(request.endpoint_id, request.sandbox, route=route)
        except (StoreError, HostError) as error:
            log.error("endpoint %.12s gets no multicast route: %s", request.endpoint_id, error)
            return None
        return route

    async def _find_route(self, request: JoinRequest, config: NetworkConfig | None) -> MulticastRoute | None:
        route = choose_route(config, allows_fallback=self.wants_multicast_route)
        is_fallback = route is MulticastRoute.FALLBACK
        if is_fallback and await self.lan_members.may_include(request.network_id, request.endpoint_id):
            return None
        if route and self.journal.has_route(request.sandbox, route, excluding=request.endpoint_id):
            return None  # Docker rejects a second network with the same route in a container
        return route

    async def endpoint_info(self, body: Mapping[str, Any]) -> Reply:
        await self._update_hosts_file(self.hosts_files.correct, body)
        return {"Value": {}}

    async def leave(self, body: Mapping[str, Any]) -> Reply:
        await self._update_hosts_file(self.hosts_files.remove, body)
        return {}

    async def _update_hosts_file(
        self, update: Callable[[str, str], Awaitable[None]], body: Mapping[str, Any]
    ) -> None:
        """Call `update` with the ID and address of the request's endpoint.

        The call succeeds even for an unknown endpoint, or if the journal cannot be read.
        """
        with suppress(WeaveError):
            endpoint_id = protocol.read_endpoint_id(body)
            await update(endpoint_id, self.journal.read_endpoint(endpoint_id).cidr.partition("/")[0])
