"""Finds out whether an endpoint of this host has an address, from journal, kernel and Docker."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from weave_cli.base.constants import guest_link, host_link
from weave_cli.base.errors import DockerError, describe_error
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.attachments import has_endpoint
from weave_cli.host.devices.bridge_addresses import BridgeAddress
from weave_cli.host.devices.veth import is_link_present
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

#: Docker does not respond while it starts.
_DOCKER_LIMIT_S: Final = 2.0


class LocalEndpoints:
    """The plugin's endpoints on this host. Methods raise StoreError."""

    def __init__(
        self, docker: AsyncDockerClient, journal: Journal, in_kernel: Iterable[BridgeAddress]
    ) -> None:
        """Start from the addresses that are in the kernel, since the journal may be lost or outdated."""
        self._docker = docker
        self._journal = journal
        self._inherited = {
            entry.cidr.address: entry for entry in in_kernel if entry.port.startswith(host_link(""))
        }
        self._creating: set[str] = set()
        self._created = 0
        self._has_created = asyncio.Event()

    @contextmanager
    def creating(self, endpoint_id: str) -> Iterator[None]:
        """Count a recorded endpoint as existing while its interface is being created."""
        self._creating.add(endpoint_id)
        try:
            yield
        finally:
            self._creating.discard(endpoint_id)
        self._created += 1
        self._has_created.set()
        self._has_created = asyncio.Event()

    async def wait_for_new(self, count: int) -> None:
        """Wait until `count` more endpoints have been created."""
        last = self._created + count
        while self._created < last:
            await self._has_created.wait()

    async def is_in_use(self, address: int, excluding: str) -> bool:
        """Whether an endpoint other than `excluding` has the address."""
        for endpoint_id in self._journal.list_endpoints_at(address):
            if endpoint_id != excluding and await self._exists(endpoint_id):
                return True
        if address in self._inherited and not self._inherited[address].is_on_container():
            del self._inherited[address]
        return address in self._inherited

    async def _exists(self, endpoint_id: str) -> bool:
        """Whether a recorded endpoint still exists; Docker may have deleted it while the plugin was down.

        Its guest end is then back on the host, where it also is briefly while a container starts.
        """
        if endpoint_id in self._creating:
            return True
        if not is_link_present(host_link(endpoint_id)):
            return False
        if not is_link_present(guest_link(endpoint_id)):
            return True
        endpoint = self._journal.read_endpoint(endpoint_id)
        try:
            async with asyncio.timeout(_DOCKER_LIMIT_S):
                return await self._docker.call(has_endpoint, endpoint.network, endpoint_id)
        except (DockerError, TimeoutError) as error:
            log.info("cannot ask Docker about endpoint %s: %s", endpoint_id, describe_error(error))
            return not endpoint.sandbox
