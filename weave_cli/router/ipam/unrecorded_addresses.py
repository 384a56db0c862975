"""Keeps addresses that are in use on this host from being allocated again after the router lost data.

At each start the router compares its records with the kernel. It cannot ask Docker which container has an
unrecorded address, so it records the address under RECOVERED_OWNER until the real owner is registered (by
`weave launch`, the plugin or the proxy) or the address is no longer in use.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import BRIDGE, EXPOSE_OWNER, host_link
from weave_cli.base.errors import HostError, StoreError
from weave_cli.daemon.timers import Timer
from weave_cli.diagnosis.address_use import RECOVERED_OWNER
from weave_cli.host.devices.bridge_addresses import BridgeAddress, list_addresses_or_warn
from weave_cli.host.devices.fdb import read_fdb
from weave_cli.net.addresses import Cidr, format_address, is_address6
from weave_cli.net.networks import AUTOMATIC
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.operations import PendingClaim

log = logging.getLogger(__name__)

#: Other hosts dial a lost peer every few seconds in a small mesh, and every 30 to 90 s in a large one.
_PEER_WAIT_S: Final = 75.0
_CHECK_INTERVAL_S: Final = 5.0
#: Request number of claims that no caller waits for; AllocatorService counts from 1.
_NO_REQUEST: Final = 0


class UnrecordedAddresses:
    """Reserves addresses that containers have but the database lacks.

    The caller must run the pump after `before_claim` and `intercept_release`.
    """

    def __init__(self, allocator: Allocator, clock: Callable[[], float], pump: Callable[[], None]) -> None:
        self._allocator = allocator
        self._clock = clock
        self._pump = pump
        #: Container addresses found at startup. Their records may be outdated and name former owners.
        self._inherited: dict[int, BridgeAddress] = {}
        #: Addresses that are recorded or being claimed under RECOVERED_OWNER.
        self._held: dict[int, BridgeAddress] = {}
        self._timer = Timer("release of recovered addresses", self._release_unused)

    async def start(self, *, is_new_database: bool, is_restored: bool) -> None:
        """Find the addresses that are in use on this host, and reserve them.

        Call this before the API or any peer can request an address.
        """
        whole = self._allocator.view().whole
        in_use = [entry for entry in await asyncio.to_thread(_list_in_use) if entry.cidr.address in whole]
        self._inherited = {entry.cidr.address: entry for entry in in_use if entry.port}
        for cidr in self._allocator.owned().get(RECOVERED_OWNER, ()):
            self._allocator.drop_claim(RECOVERED_OWNER, cidr.address)
        unrecorded = [entry for entry in in_use if self._allocator.owner_of(entry.cidr.address) is None]
        if is_restored and self._allocator.peers.other_owners():
            log.warning("the ring is from a backup: allocating no addresses until another owner connects")
            self._allocator.wait.wait_for_owner()
        elif (unrecorded or is_new_database or is_restored) and await asyncio.to_thread(_had_peers):
            log.warning(
                "this host had peers, and its address records may be incomplete: allocating no"
                " addresses until another host connects, for at most %.0f s",
                _PEER_WAIT_S,
            )
            self._allocator.wait.wait_for_peer(math.inf)
        for entry in unrecorded:
            self._hold(entry)
        self._settle()

    def start_wait_timeout(self) -> None:
        """Start the time limit of the wait for peers. Call this just before they can connect."""
        if self._allocator.wait.has_lost_data:
            self._allocator.wait.wait_for_peer(self._clock() + _PEER_WAIT_S)

    def stop(self) -> None:
        self._timer.cancel()

    def before_claim(self, address: int, *, is_in_use: bool) -> None:
        """Release a held address for a claim. is_in_use: the claim names the container that has it."""
        if is_in_use:
            self._inherited.pop(address, None)
        entry = self._held.get(address)
        if entry is not None and (is_in_use or not entry.is_on_container()):
            del self._held[address]
            self._allocator.drop_claim(RECOVERED_OWNER, address)

    def intercept_release(self, owner: str, address: int) -> bool:
        """Hold the address and return True if a container still has it: the record named a former owner."""
        entry = self._inherited.get(address)
        if entry is None or owner == RECOVERED_OWNER or self._allocator.owner_of(address) != owner:
            return False
        if not entry.is_on_container():
            del self._inherited[address]
            return False
        self._allocator.drop_claim(owner, address)
        self._hold(entry)
        return True

    def _hold(self, entry: BridgeAddress) -> None:
        address = entry.cidr.address
        user = f"the container at {entry.port}" if entry.port else "this host"
        log.warning("%s is in use by %s, but not recorded: reserving it", format_address(address), user)
        owner = RECOVERED_OWNER if entry.port else EXPOSE_OWNER
        claim = PendingClaim(_NO_REQUEST, owner, entry.cidr, is_container=False, is_in_use=True)
        self._allocator.claim(claim, self._clock())
        if entry.port:
            self._held[address] = entry
            self._schedule_check()

    def _schedule_check(self) -> None:
        if self._held and self._timer.due is None:
            self._timer.start(_CHECK_INTERVAL_S)

    def _release_unused(self) -> None:
        for address in list(self._held):
            self.before_claim(address, is_in_use=False)
        self._settle()
        self._schedule_check()

    def _settle(self) -> None:
        with suppress(StoreError):  # the disk is full: the pump logs it and retries
            self._pump()


def _list_in_use() -> list[BridgeAddress]:
    """List the addresses in use on the automatic network.

    Isolated networks are omitted, because the kernel does not show which of them use the allocator.
    """
    return [entry for entry in list_addresses_or_warn() if entry.bridge == BRIDGE]


def list_isolated_endpoints() -> list[Cidr]:
    """List the IPv4 addresses of the plugin's endpoints on isolated networks."""
    entries = (entry for entry in list_addresses_or_warn() if entry.port.startswith(host_link("")))
    return [entry.cidr for entry in entries if entry.bridge != BRIDGE and not is_address6(entry.cidr.address)]


def _had_peers() -> bool:
    """Whether an earlier router left forwarding entries that lead to other hosts."""
    for device in (AUTOMATIC.vxlan, AUTOMATIC.vxlan6):
        with suppress(HostError, OSError):  # no such device
            if any(entry.is_ours for entry in read_fdb(device)):
                return True
    return False
