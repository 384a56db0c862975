"""Asks the other hosts whether they use an address that did not come from the router."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from weave_cli.base.errors import RouterError, UsageError, describe_error
from weave_cli.diagnosis.address_conflicts import UNIQUE_ADDRESSES_HINT
from weave_cli.net.addresses import format_address
from weave_cli.router_api import endpoints
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.report.duplicate_addresses import IN_USE, make_key, read_users

log = logging.getLogger(__name__)

#: Longer than the router waits for other hosts, shorter than the deadline of Docker's call.
_INQUIRY_LIMIT_S: Final = 5.0
#: A router ignores inquiries while it is handling eight others.
_MAX_INQUIRIES: Final = 4


class RemoteConflicts:
    """Checks whether addresses are in use on other hosts.

    Docker's own IPAM driver knows only this host, but the network may span all hosts.
    """

    def __init__(self, router: AsyncRouterClient) -> None:
        self._router = router
        self._slots = asyncio.Semaphore(_MAX_INQUIRIES)

    async def check(self, bridge: str, addresses: Sequence[int]) -> None:
        """Raise UsageError if another host reports one of the addresses.

        Containers must also start while the router or other hosts are down, so a failed inquiry passes.
        """
        by_key = {make_key(bridge, address): format_address(address) for address in addresses}
        try:
            async with asyncio.timeout(_INQUIRY_LIMIT_S), self._slots:
                responses = await self._router.send(endpoints.inquire(IN_USE, by_key))
        except (RouterError, TimeoutError) as error:
            log.warning(
                "cannot check whether other hosts use %s: %s",
                " or ".join(by_key.values()),
                describe_error(error),
            )
            return
        for key, host in read_users(responses, by_key):
            raise UsageError(
                f"address {by_key[key]} is already in use on {host}, and Docker assigns the addresses of this"
                f" network on each host separately: {UNIQUE_ADDRESSES_HINT}"
            )
