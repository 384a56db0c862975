"""Reconnects running containers whose interface is gone.

The router of an ephemeral host removes an interface whose address was given away. Only the kernel shows that
reliably: the host may have got the address back since.
"""

from __future__ import annotations

import logging

from weave_cli.base.errors import DockerError
from weave_cli.base.names import host_link
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.lookup import list_running
from weave_cli.engine.recovery import renumber
from weave_cli.host.devices.veth import is_link_present
from weave_cli.net.addresses import format_address
from weave_cli.plugin.journal import Journal
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

log = logging.getLogger(__name__)


async def restore_interfaces(docker: AsyncDockerClient, router: AsyncRouterClient, journal: Journal) -> None:
    """Skips containers with a fixed address. Raises DockerError, RouterError or StoreError."""
    if not (suspects := _find_lost(journal)):
        return
    for container in await docker.call(lambda client: list(list_running(client))):
        for endpoint in container.endpoints:
            if endpoint.id not in suspects or endpoint.is_fixed:
                continue
            # Without a new address, Docker would leave the container disconnected for good.
            if (await router.get_allocator_status()).state is AllocatorState.UNAVAILABLE:
                return
            if endpoint.id not in _find_lost(journal):  # it was starting, or has stopped
                continue
            log.warning("container %s has lost %s: connecting it again", container.name, endpoint.address)
            try:
                await docker.call(renumber, container.id, endpoint.network_name)
            except DockerError as error:
                log.error("%s", error)


def _find_lost(journal: Journal) -> set[str]:
    """Return the IDs of the endpoints that have an address from the router, but no interface."""
    held = {format_address(entry.address) for entry in journal.list_held()}
    return {
        endpoint_id
        for endpoint_id, address in journal.list_endpoint_addresses()
        if address in held and not is_link_present(host_link(endpoint_id))
    }
