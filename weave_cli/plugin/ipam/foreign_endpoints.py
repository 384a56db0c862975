"""Finds out whether an address is in use on a network that has weave's IPAM driver, but another driver.

The plugin never sees the endpoints of such a network, so it asks Docker.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from weave_cli.addresses.table import AddressTable, Key
from weave_cli.base.errors import DockerError, describe_error
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import list_networks_using
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.lookup import map_network_members
from weave_cli.engine.restarts.failed_starts import NO_DOCKER_RESPONSE
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

#: Docker does not respond while it starts.
_DOCKER_LIMIT_S: Final = 2.0


class ForeignEndpoints:
    def __init__(
        self, docker: AsyncDockerClient, journal: Journal, table: AddressTable, drivers: Collection[str]
    ) -> None:
        self._docker = docker
        self._journal = journal
        self._table = table
        self._drivers = drivers

    async def is_in_use(self, address: int) -> bool:
        """Whether an endpoint of another driver has the address. Raises DockerError if in doubt."""
        entry = self._table.get(Key(address))
        if not (is_address6(address) or (entry and entry.is_held)):
            return False  # the usual case costs no call to Docker
        is_likely = any(
            last.address == address and self._journal.find_network(last.network) is None
            for last in self._table.list_container_addresses()
        )
        if self._docker.away_s() and not is_likely:
            return False  # after a power failure, this would delay every container
        text = format_address(address)
        try:
            async with asyncio.timeout(_DOCKER_LIMIT_S):
                return text in await self._docker.call(_list_addresses, self._drivers)
        except (DockerError, TimeoutError) as error:
            log.info("cannot ask Docker about address %s: %s", text, describe_error(error))
            if is_likely:
                raise DockerError(f"{NO_DOCKER_RESPONSE} {text}: try again") from error
            return False


def _list_addresses(client: Docker, drivers: Collection[str]) -> set[str]:
    """The addresses of other drivers' endpoints, including those of containers that are still starting."""
    return {
        (cidr or "").partition("/")[0]
        for network in list_networks_using(client, drivers)
        if network.driver not in drivers
        for entry in map_network_members(client, network.id).values()
        for cidr in (entry.get("IPv4Address"), entry.get("IPv6Address"))
    }
