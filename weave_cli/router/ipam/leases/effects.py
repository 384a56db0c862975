"""What leases change outside the allocator: the peers to dial, and interfaces with lost addresses."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Set

from weave_cli.base.constants import BRIDGE
from weave_cli.base.host_port import host_of
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.tasks import Tasks
from weave_cli.host.devices.bridge_addresses import list_addresses_or_warn
from weave_cli.host.netlink.links import remove_link
from weave_cli.net.addresses import Address, Cidr, format_address, parse_address
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.ipam.operations import is_anonymous_owner
from weave_cli.router.peers.subsystem import PeersSubsystem

log = logging.getLogger(__name__)


class LeaseEffects:
    """Applies lease events to the rest of the router. Implements LeaseListener."""

    def __init__(
        self,
        context: RouterContext,
        peers: PeersSubsystem,
        exposures: ExposureManager,
        names: NameRecordService | None,
        on_rejoined: Callable[[], None],
    ) -> None:
        self._node = context.node
        self._peers = peers
        self._exposures = exposures
        self._names = names
        self._tasks = Tasks("cannot follow a change of an ephemeral host")
        self._dialled: set[str] = set()
        self._on_rejoined = on_rejoined

    def on_removing(self, host: PeerName) -> None:
        for peer in self._peers.contacts.unreachable():
            if peer.name == host:
                log.info("ephemeral host %s(%s) was removed", format_peer_name(host), peer.nickname)
                asyncio.get_running_loop().call_soon(self._forget, host, peer.address)

    def on_lapsed(self, missing: Set[PeerName]) -> None:
        """Dial the voters: they stop dialling a removed host, and its own targets may be gone."""
        addresses = {peer.address for peer in self._peers.contacts.unreachable() if peer.name in missing}
        addresses -= {"", *self._dialled, *(host_of(target.address) for target in self._node.targets())}
        if addresses:
            self._dialled |= addresses
            self._tasks.start(self._dial(sorted(addresses)))

    def on_rejoined(self) -> None:
        self._on_rejoined()

    def on_address_lost(self, owner: str, cidr: Cidr) -> None:
        self._tasks.start(self._disconnect(owner, cidr))

    def _forget(self, host: PeerName, address: str) -> None:
        self._peers.contacts.forgotten([host])
        self._peers.targets.forget(self._node.direct.unconnected(host, address))

    async def _dial(self, addresses: list[str]) -> None:
        await self._peers.targets.connect(addresses, replace=False)

    async def _disconnect(self, owner: str, cidr: Cidr) -> None:
        """Remove the interface that has the address: an ephemeral host has no operator to do it."""
        is_anonymous = is_anonymous_owner(owner)
        address = parse_address(owner) if is_anonymous else cidr.address
        for entry in await asyncio.to_thread(list_addresses_or_warn):
            if entry.cidr.address != address or not (is_anonymous or entry.bridge == BRIDGE):
                continue
            user = f"the container at {entry.port}" if entry.port else "this host"
            log.warning(
                "%s is now in use on another host: removing it from %s", format_address(address), user
            )
            if entry.port:
                await asyncio.to_thread(remove_link, entry.port)
            else:
                await self._exposures.hide(entry.cidr)
            if self._names:
                self._names.remove(hostname=None, container=None, address=Address(address))
            self.on_rejoined()
