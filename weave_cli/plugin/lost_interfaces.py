"""Reconnects running containers whose interface is gone.

The router of an ephemeral host removes an interface whose address was given away. Only the kernel shows that
reliably: the host may have got the address back since.

Docker forgets an endpoint's settings when it disconnects it, so the journal holds them until the container is
connected again.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.addresses.table import AddressTable
from weave_cli.base.constants import host_link
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.lookup import list_running
from weave_cli.engine.restarts.reconnection import (
    DisconnectedContainer,
    finish_reconnect,
    prepare_reconnect,
    reconnect,
)
from weave_cli.host.devices.veth import is_link_present
from weave_cli.net.addresses import parse_address
from weave_cli.plugin.journal import Journal
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.responses import AllocatorState

log = logging.getLogger(__name__)

#: The journal's facts are named `reconnect/CONTAINER/NETWORK`.
_PREFIX: Final = "reconnect/"


async def restore_interfaces(
    docker: AsyncDockerClient, router: AsyncRouterClient, journal: Journal, table: AddressTable
) -> None:
    """Reconnect running containers that have lost their interface.

    Skips containers with a fixed address. Raises DockerError, RouterError or StoreError.
    """
    for key, value in journal.list_facts(_PREFIX):
        await _run_pending(docker, journal, finish_reconnect, key, value)
    if not (suspects := _find_lost(journal, table)):
        return
    for container in await docker.call(list_running):
        for endpoint in container.endpoints:
            if endpoint.id not in suspects or endpoint.is_fixed:
                continue
            if (await router.get_allocator_status()).state is AllocatorState.UNAVAILABLE:
                return
            if endpoint.id not in _find_lost(journal, table):  # it was starting, or has stopped
                continue
            log.warning("container %s has lost %s: connecting it again", container.name, endpoint.address)
            if settings := await docker.call(prepare_reconnect, container.id, endpoint.network_name):
                key = f"{_PREFIX}{container.id}/{endpoint.network_name}"
                value = json.dumps({"name": settings.name, "endpoint": settings.endpoint})
                journal.save_fact(key, value)
                await _run_pending(docker, journal, reconnect, key, value)


async def _run_pending(
    docker: AsyncDockerClient,
    journal: Journal,
    connect: Callable[[Docker, DisconnectedContainer, str], None],
    key: str,
    value: str,
) -> None:
    """Connect the container that a fact describes. After an error, the fact stays for the next comparison."""
    container_id, _, network = key.removeprefix(_PREFIX).partition("/")
    saved = json.loads(value)
    try:
        await docker.call(
            connect, DisconnectedContainer(container_id, saved["name"], saved["endpoint"]), network
        )
    except DockerError as error:
        log.error("%s", error)
    else:
        journal.remove_fact(key)


def _find_lost(journal: Journal, table: AddressTable) -> set[str]:
    """Return the IDs of the endpoints that have an address from the router, but no interface."""
    lost = set()
    for endpoint_id, address in journal.list_endpoint_addresses():
        if not is_link_present(host_link(endpoint_id)):
            with suppress(UsageError):  # it has no IPv4 address
                if table.is_allocated(parse_address(address), journal.read_endpoint(endpoint_id).network):
                    lost.add(endpoint_id)
    return lost
