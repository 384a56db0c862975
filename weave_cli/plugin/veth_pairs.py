"""Creates and deletes the veth pairs that connect containers to a bridge.

Docker moves the guest end into the container, and back to the host before it deletes the endpoint. Netlink
calls block, so they run in a thread; one is enough, because the kernel serializes them anyway.

A move takes the kernel 13 to 20 ms. An alternative interface name would avoid the move back, but is not safe:
Linux before 6.1.60 loses such names, statistics are zero after `docker network disconnect`, and Docker 28.0
to 29.6 may panic. Creating the interface in the container's namespace would save a move too, but needs
SYS_ADMIN, and engines before 28 call the plugin before that namespace exists.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from weave_cli.base.constants import (
    BRIDGE,
    GUEST_LINK_PREFIX,
    HOST_LINK_PREFIX,
    MTU_OPTION,
    guest_link,
    host_link,
    is_our_veth,
)
from weave_cli.base.errors import HostError, StoreError
from weave_cli.host.devices.arp import announce_endpoint
from weave_cli.host.devices.bindings import record_bindings
from weave_cli.host.devices.bridge import BridgeNotFoundError
from weave_cli.host.devices.role_filters import attach_role_filters
from weave_cli.host.devices.veth import (
    VethInfo,
    create_endpoint_veth,
    is_link_present,
    list_link_names,
    mark_guest,
)
from weave_cli.host.netlink.links import remove_link
from weave_cli.net.addresses import format_address, is_address6
from weave_cli.net.ipv6 import check_ipv6_mtu
from weave_cli.net.networks import AUTOMATIC, derive_isolated_network
from weave_cli.plugin.journal import Journal
from weave_cli.registrar.router_monitor import StartupGrace
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

#: Seconds until a failed deletion is retried.
_RETRY_S: Final = 1.0
_CLOSE_LIMIT_S: Final = 2.0


class VethPairs:
    """The pairs of all endpoints, and a thread that works on them."""

    def __init__(self, journal: Journal, startup: StartupGrace, router: AsyncRouterClient) -> None:
        self._router = router
        self._journal = journal
        self._startup = startup
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="links")
        self._pending_deletions: list[str] = []
        self._wake = asyncio.Event()

    async def create(self, endpoint_id: str, mac: str | None, *addresses: int) -> str:
        """Create a pair and return the MAC address of the guest end, `mac` if given.

        Announces the IP addresses to the other hosts. Raises HostError without a bridge, or if the kernel
        refuses.
        """
        return await self._startup.retry(
            partial(self._create, endpoint_id, mac, addresses), BridgeNotFoundError
        )

    async def _create(self, endpoint_id: str, mac: str | None, addresses: Sequence[int]) -> str:
        endpoint = self._journal.read_endpoint(endpoint_id)
        config = self._journal.find_network(endpoint.network)
        bridge = BRIDGE
        uplinks = AUTOMATIC.uplinks
        mtu = 0 if config is None else config.mtu
        if config is not None and config.isolated_network:
            isolated = derive_isolated_network(config.isolated_network)
            bridge = isolated.bridge
            uplinks = isolated.uplinks
            await self._ensure_isolated_network(config.isolated_network, bridge)
        loop = asyncio.get_running_loop()
        create = partial(_create, endpoint_id, mac, bridge, mtu, is_named=bool(endpoint.interface))
        veth = await loop.run_in_executor(self._thread, create)
        if config is not None and config.isolates_containers:
            await loop.run_in_executor(self._thread, _isolate, endpoint_id, veth.mac, addresses)
        if any(map(is_address6, addresses)):
            # Docker would fail with an error that does not mention the MTU.
            hint = (
                f"Raise WEAVE_MTU on this host or the network's {MTU_OPTION}, or use a network without IPv6."
            )
            check_ipv6_mtu(veth.mtu, "the network's MTU", hint)
        if addresses:
            # Docker need not wait for this; the container is up a moment later.
            self._thread.submit(_announce, host_link(endpoint_id), veth.mac, addresses, bridge, uplinks)
        return veth.mac

    async def _ensure_isolated_network(self, key: str, bridge: str) -> None:
        """Ask the router to create an isolated network's bridge.

        Without a router an existing bridge still works.
        """
        try:
            await self._router.ensure_isolated_network(key)
        except RouterUnreachableError as error:
            if not is_link_present(bridge):
                raise BridgeNotFoundError(
                    f"{error.message}. The router creates the bridge of this network."
                ) from error

    def exists(self, endpoint_id: str) -> bool:
        return is_link_present(host_link(endpoint_id))

    def delete_later(self, endpoint_id: str) -> None:
        """Delete the endpoint's pair in the background: the kernel needs 20 ms, and Docker need not wait."""
        self._pending_deletions.append(endpoint_id)
        self._wake.set()

    async def list_unknown(self, endpoint_ids: Collection[str]) -> frozenset[str]:
        """Interfaces that belong to none of these endpoints and to no container. Raises HostError.

        Includes pairs of an interrupted `weave attach`: both of their ends are still on the host.
        """
        names = await asyncio.get_running_loop().run_in_executor(self._thread, list_link_names, "vethw")
        present = frozenset(filter(is_our_veth, names))
        ours = frozenset(name for name in present if name.startswith(host_link("")))
        unfinished = frozenset(
            name
            for name in present
            if name.startswith(HOST_LINK_PREFIX)
            and name.replace(HOST_LINK_PREFIX, GUEST_LINK_PREFIX) in present
        )
        return ours.difference(map(host_link, endpoint_ids)) | unfinished

    async def delete(self, device: str) -> None:
        """Delete an interface and thereby its peer; no error if it does not exist. Raises HostError."""
        await asyncio.get_running_loop().run_in_executor(self._thread, remove_link, device)

    async def run(self) -> None:
        """Delete the pairs of deleted endpoints forever, beginning with those of an earlier run."""
        self._pending_deletions = [*self._journal.list_endpoints(is_gone=True), *self._pending_deletions]
        while True:
            self._wake.clear()
            if await self._delete_pending():
                await self._wake.wait()
            else:
                await asyncio.sleep(_RETRY_S)

    async def close(self) -> None:
        """Delete the remaining pairs if that is quick."""
        try:
            async with asyncio.timeout(_CLOSE_LIMIT_S):
                await self._delete_pending()
        except TimeoutError:
            log.warning(
                "remaining veth pairs (%d) will be deleted at the next start", len(self._pending_deletions)
            )
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _delete_pending(self) -> bool:
        """Delete the remaining pairs; False if the kernel or the disk refuses."""
        while self._pending_deletions:
            endpoint_id = self._pending_deletions[0]
            try:
                if self.exists(endpoint_id):
                    await self.delete(host_link(endpoint_id))
                self._journal.remove_endpoint(endpoint_id)
            except (HostError, StoreError) as error:
                log.warning("could not delete the veth pair of endpoint %s, retrying: %s", endpoint_id, error)
                return False
            self._pending_deletions.remove(endpoint_id)
        return True


def _create(endpoint_id: str, mac: str | None, bridge: str, mtu: int, *, is_named: bool) -> VethInfo:
    veth = create_endpoint_veth(
        host_link(endpoint_id), guest_link(endpoint_id), bridge=bridge, mac=mac, max_mtu=mtu or None
    )
    if is_named:
        mark_guest(guest_link(endpoint_id))
    return veth


def _isolate(endpoint_id: str, mac: str, addresses: Sequence[int]) -> None:
    """Filter a new pair, whose guest end is still down, or else delete it."""
    try:
        attach_role_filters(host_link(endpoint_id), mac, addresses)
    except HostError:
        remove_link(host_link(endpoint_id))
        raise


def _announce(port: str, mac: str, addresses: Sequence[int], bridge: str, uplinks: Collection[str]) -> None:
    """Send the first announcement. The router repeats it."""
    try:
        record_bindings(port, mac, addresses)
        announce_endpoint(mac, addresses, bridge=bridge, uplinks=uplinks)
    except (HostError, OSError) as error:
        log.warning("could not announce %s to other hosts: %s", format_address(addresses[0]), error)
