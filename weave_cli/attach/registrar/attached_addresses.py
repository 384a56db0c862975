"""Registers the addresses of attached containers again with a router that has lost them.

The router finds the addresses in the kernel, but only Docker knows the containers.
"""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import suppress

from weave_cli.base.errors import RouterError
from weave_cli.base.names import BRIDGE, HOST_LINK_PREFIX
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.client import Docker
from weave_cli.engine.lookup import list_running
from weave_cli.host.devices.bridge_addresses import BridgeAddress, list_addresses_or_warn
from weave_cli.net.addresses import is_address6
from weave_cli.router_api import endpoints
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.report.address_use import RECOVERED_OWNER
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)


async def claim_attached(docker: AsyncDockerClient, router: AsyncRouterClient) -> bool:
    """Claim the addresses from `weave attach` and the proxy for their containers.

    Returns False if a claim is still pending. Raises DockerError and RouterError.
    """
    in_use = await in_thread(_list_in_use, "addresses")
    users = Counter(entry.cidr.address for entry in in_use)
    attached = [entry for entry in in_use if entry.port.startswith(HOST_LINK_PREFIX)]
    if not attached:
        return True
    containers = await docker.call(_map_ports)
    owners = await _map_owners(router)
    claimed = set()
    for entry in attached:
        address, container = entry.cidr.address, containers.get(entry.port)
        owner = owners.get(address)
        # A shared address is a conflict, which `weave doctor` reports.
        if container is None or users[address] > 1 or not entry.is_on_container():
            continue
        try:
            if owner not in (None, container, RECOVERED_OWNER):  # an outdated record
                with suppress(RouterError):  # plugin and proxy both do this
                    await router.send(endpoints.release(owner, address))
            await router.claim(entry.cidr, ident=container, check_alive=True, no_error_on_unknown=True)
        except NoAllocatorError:
            return True
        except RouterUnreachableError:
            raise
        except RouterError as error:
            log.error("cannot claim %s for container %s: %s", entry.cidr, container[:12], error)
        else:
            claimed.add(address)
    return not claimed or claimed <= (await _map_owners(router)).keys()


def _list_in_use() -> list[BridgeAddress]:
    entries = list_addresses_or_warn()
    return [entry for entry in entries if entry.bridge == BRIDGE and not is_address6(entry.cidr.address)]


def _map_ports(client: Docker) -> dict[str, str]:
    """Container IDs by the name that their bridge port has if they are attached."""
    return {f"{HOST_LINK_PREFIX}{container.pid}": container.id for container in list_running(client)}


async def _map_owners(router: AsyncRouterClient) -> dict[int, str]:
    return {cidr.address: owner for owner, cidrs in (await router.list_owned()).items() for cidr in cidrs}
