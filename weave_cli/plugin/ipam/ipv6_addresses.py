"""The part of the IPAM driver that is for IPv6.

Addresses are derived from the container's IPv4 address, or random, so nothing is recorded or released.
"""

from __future__ import annotations

import logging
import secrets

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.net.ipv6 import choose_address6, derive_address6, derive_subnet6, find_ipv4
from weave_cli.plugin.protocol import AddressRequest, Pool
from weave_cli.router_api.aio import AsyncRouterClient

log = logging.getLogger(__name__)


async def find_default_subnet6(router: AsyncRouterClient) -> Cidr:
    """For a network with `--ipv6` and no subnet for it, also if the router was launched without."""
    return await router.find_subnet6() or derive_subnet6(await router.default_subnet())


async def choose_ipv6(
    router: AsyncRouterClient, request: AddressRequest, pool: Pool, ipv4: int | None
) -> int:
    """ipv4: the address of the same endpoint, if it is known.

    Raises UsageError for an address from `--ip6` that cannot be had.
    """
    address = request.address
    if request.is_gateway:  # no container uses it
        return address or pool.subnet.address
    if address is None and ipv4 is not None:
        return derive_address6(pool.part, ipv4).address
    if address is None:
        return choose_address6(pool.part, secrets.randbits)
    if address == pool.subnet.address or find_ipv4(address) is not None:
        raise UsageError(f"address {format_address(address)} is reserved: choose another one")
    try:
        # The network driver looks at the containers of this host.
        names, us = await router.list_names(), await router.own_name()
    except RouterError as error:
        log.info("cannot ask whether another host has %s: %s", format_address(address), error)
        return address
    for name in names:
        if name.address == address and name.origin != us and not name.container.startswith("weave:"):
            raise UsageError(
                f"address {format_address(address)} is in use by {name.fqdn.rstrip('.')} on another host"
            )
    return address
