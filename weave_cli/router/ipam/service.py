"""The HTTP API's interface to the allocator: turns requests into futures and outcomes into their results.

Some networks have subnets outside the address range. Their addresses are allocated inside the range, at a
constant offset, and translated here, so callers see only container addresses. This applies only to anonymous
owners, which Docker's addresses have; other owners cannot join these networks.

The pump calls `deliver` after it has committed the journal, so no response precedes its commit.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.errors import RouterError, StoreError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Address, Cidr, Range, format_address, parse_address
from weave_cli.net.network_definition import Definition
from weave_cli.router.ipam.address_pool import owner_name
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.operations import (
    Cancelled,
    PendingAllocation,
    PendingClaim,
    Refused,
    Succeeded,
    is_anonymous_owner,
)
from weave_cli.router.ipam.ring import single_address
from weave_cli.router.ipam.unrecorded_addresses import UnrecordedAddresses
from weave_cli.router.networks.hazards import Hazard
from weave_cli.router.networks.placement import SubnetOffsets, shift
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError

log = logging.getLogger(__name__)

_VOTE_POLL_S: Final = 0.05
_VOTE_POLLS: Final = 80


class AllocatorService:
    """The allocator's asynchronous interface for the API.

    Failures raise RouterError with the Go routers' text. Calls may wait indefinitely.
    """

    def __init__(
        self,
        allocator: Allocator,
        clock: Callable[[], float],
        pump: Callable[[], None],
        list_networks: Callable[[], Iterable[Definition]],
        find_hazard: Callable[[int, int], Hazard | None],
        find_refusal: Callable[[PeerName], str],
    ) -> None:
        """Wrap the allocator, and read the current networks.

        list_networks: the networks of `weave network`. find_hazard: see AddressHazards.find. find_refusal:
        why a running peer cannot connect, or an empty string.
        """
        self._find_refusal = find_refusal
        self._find_hazard = find_hazard
        self._list_networks = list_networks
        self._allocator = allocator
        self.default_subnet = allocator.default_subnet
        self._clock = clock
        self._pump = pump
        self.unrecorded = UnrecordedAddresses(allocator, clock, pump)
        self._request_numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[Succeeded | Cancelled]] = {}
        #: Owners of addresses that were already in use when they were claimed, by request number.
        self._late_claims: dict[int, str] = {}
        self._read_networks()

    async def allocate(self, ident: str, subnet: Cidr, *, is_container: bool) -> Cidr | None:
        """Allocate an address in the subnet; None if the router cancelled the operation."""
        offset = self._find_offset(ident, subnet.network)
        if _is_anonymous(ident) and not offset:
            self._check_overlap(subnet)
        pending = PendingAllocation(
            next(self._request_numbers),
            ident,
            shift(subnet, -offset),
            is_container=is_container,
            offset=offset,
            find_unsafe=partial(self._find_unsafe, offset) if offset else None,
        )
        outcome = await self._submit(pending.request, partial(self._allocator.allocate, pending))
        if not isinstance(outcome, Succeeded) or outcome.cidr is None:
            return None
        if self._find_offset(ident, subnet.network) != offset:  # the subnet moved while the request waited
            allocated = outcome.cidr.address
            self._allocator.drop_claim(owner_name(ident, allocated + offset), allocated)
            return await self.allocate(ident, subnet, is_container=is_container)
        return shift(outcome.cidr, offset)

    async def claim(
        self, ident: str, cidr: Cidr, *, is_in_use: bool, is_container: bool, is_local_only: bool = False
    ) -> bool:
        """Claim this address; False if the router cancelled the operation."""
        offset = self._find_offset(ident, single_address(cidr.address))
        allocated = shift(cidr, -offset)
        owner = format_address(cidr.address) if offset else ident
        try:
            if _is_anonymous(ident) and not is_in_use:
                self._check_safe(allocated, offset)
            self.unrecorded.before_claim(cidr.address, is_in_use=is_in_use)
            request = next(self._request_numbers)
            claim = PendingClaim(
                request,
                owner,
                allocated,
                is_container=is_container,
                is_in_use=is_in_use,
                is_local_only=is_local_only,
            )
            outcome = await self._submit(request, partial(self._allocator.claim, claim))
        except RequestRefusedError as error:
            is_running = is_in_use and not is_container
            if is_anonymous_owner(owner) and error.reason is not Reason.OTHER and not is_running:
                self._drop_records(owner)  # the plugin forgets the address, and never releases it
            if not offset:
                raise
            text = error.message.replace(str(allocated), str(cidr))
            text += f" (allocated as {format_address(allocated.address)})"
            raise RequestRefusedError(text, error.reason, owner=error.owner) from error
        has_moved = self._find_offset(ident, single_address(cidr.address)) != offset
        if isinstance(outcome, Succeeded) and has_moved:
            return await self.claim(
                ident, cidr, is_in_use=is_in_use, is_container=is_container, is_local_only=is_local_only
            )
        return isinstance(outcome, Succeeded)

    async def wait_for_ring(self) -> bool:
        request = next(self._request_numbers)
        outcome = await self._submit(request, partial(self._allocator.wait_for_ring, request))
        return isinstance(outcome, Succeeded)

    def lookup(self, ident: str, subnet: Cidr) -> Sequence[Cidr]:
        offset = self._find_offset(ident, subnet.network)
        return [shift(cidr, offset) for cidr in self._allocator.lookup(ident, shift(subnet, -offset))]

    def count_free(self, part: Cidr) -> int:
        """This host's free addresses for automatic use in a network's part of the range."""
        return self._allocator.pool.count_free([self._allocator.pool.find_automatic(part)])

    def list_unreachable_owners(self, subnet: Cidr) -> list[str]:
        """The unreachable hosts that a request for these container addresses would need."""
        return self._allocator.list_unreachable_owners(shift(subnet, -self._offsets.find(subnet.network)))

    def explain_withheld(self) -> dict[str, str]:
        """Why this host's free addresses do not serve the waiting requests, by their subnets."""
        pool = self._allocator.pool
        reasons = {}
        for pending in self._allocator.view().pending_allocations:
            free = pool.list_free([pool.find_automatic(pending.subnet)])
            if not (free and pending.offset):
                continue
            address = free[0].start + pending.offset
            if hazard := self._find_hazard(address, pending.offset):
                subnet = shift(pending.subnet, pending.offset)
                reasons[str(subnet)] = f"address {format_address(address)} {hazard.reason}"
        return reasons

    def free(self, ident: str, address: Address) -> None:
        offset = self._find_offset(ident, single_address(address))
        if not self.unrecorded.intercept_release(owner_name(ident, address), address):
            owner = format_address(address) if offset else ident
            self._cancel_late_claims(owner)
            had_former = self._drop_former_counterparts(address, offset) if offset else False
            if not had_former or self._allocator.cidrs_of(owner):
                self._allocator.free(owner, address - offset, self._clock())
        self._pump()

    def delete(self, ident: str, *, reuse_last: bool = False) -> None:
        self._cancel_late_claims(ident)
        cidrs = self._allocator.cidrs_of(ident)
        intercepted = [cidr for cidr in cidrs if self.unrecorded.intercept_release(ident, cidr.address)]
        if not intercepted or len(intercepted) < len(cidrs):
            self._allocator.delete(ident, self._clock(), reuse_last=reuse_last)
        self._pump()

    def owned(self) -> Mapping[str, Sequence[Cidr]]:
        """Addresses by owner, except those not yet allocated in the range: see `networks_changed`."""
        owned = self._allocator.owned().items()
        return {
            ident: _to_container_addresses(ident, cidrs)
            for ident, cidrs in owned
            if self._find_unallocated(ident, cidrs) is None
        }

    def networks_changed(self) -> None:
        """Reload the networks, and claim the counterparts in the range of addresses that are already in use.

        A counterpart is missing if this host has just learned of the network after losing its data, or if the
        subnet now maps to another part of the range.
        """
        self._read_networks()
        for ident, cidrs in self._allocator.owned().items():
            cidr = self._find_unallocated(ident, cidrs)
            if cidr is not None:
                request = next(self._request_numbers)
                self._late_claims[request] = ident
                claim = PendingClaim(request, ident, cidr, is_container=False, is_in_use=True)
                self._allocator.claim(claim, self._clock())

    def take_over(self, peer: str) -> int:
        """Take over the ranges of a dead peer; returns the number of addresses gained."""
        gained = self._allocator.departures.take_over(peer, self._clock(), find_refusal=self._find_refusal)
        self._pump()
        return gained

    async def remove_peer(self, peer: str) -> int:
        """Like `take_over`, but for an ephemeral peer, wait for its voters. They may choose another heir."""
        before = self._allocator.count_owned()
        gained = self.take_over(peer)
        if not gained and not await self._wait_for_voters():
            raise RouterError(f"the other hosts have not yet agreed to remove {peer}: see 'weave status'")
        return gained or max(0, self._allocator.count_owned() - before)

    async def leave(self) -> None:
        """Hand over our ranges. Without a majority, those of an ephemeral host are taken over later."""
        self._allocator.departures.leave(self._clock())
        with suppress(StoreError):
            self._pump()
        await self._wait_for_voters()

    async def _wait_for_voters(self) -> bool:
        for _ in range(_VOTE_POLLS):
            if not self._allocator.lease.is_busy:
                return True
            await asyncio.sleep(_VOTE_POLL_S)
        return False

    def deliver(self) -> None:
        """Pass the allocator's outcomes to the pending requests."""
        while event := self._allocator.next_event():
            future = self._waiting.pop(event.request, None)
            late = self._late_claims.pop(event.request, None)
            if late is not None and isinstance(event, Refused):
                log.warning("two containers may have address %s: %s", late, event.message)
            if future is None or future.done():
                continue
            if isinstance(event, Refused):
                future.set_exception(RequestRefusedError(event.message, event.reason, owner=event.owner))
            else:
                future.set_result(event)

    def cancel_all(self) -> None:
        """Cancel all pending requests because the router is stopping."""
        for request, future in self._waiting.items():
            self._allocator.cancel(request)
            if not future.done():
                future.set_result(Cancelled(request))
        self._waiting.clear()
        self.unrecorded.stop()

    def _read_networks(self) -> None:
        networks = list(self._list_networks())
        self._offsets = SubnetOffsets.of(networks)
        active = [network for network in networks if not network.is_removed]
        parts = [network.reserved.network for network in active]
        ip_ranges = {network.reserved: part for network in active if (part := network.reserved_range)}
        self._allocator.set_network_parts(parts, self._clock(), ip_ranges)

    def _find_unallocated(self, ident: str, cidrs: Sequence[Cidr]) -> Cidr | None:
        """Return the counterpart in the range of an anonymous address, if the owner does not have it yet."""
        if not is_anonymous_owner(ident):
            return None
        address = parse_address(ident)
        offset = self._offsets.find(single_address(address))
        if not offset or any(cidr.address == address - offset for cidr in cidrs):
            return None
        return Cidr(address - offset, cidrs[0].prefix_len)

    def _find_offset(self, ident: str, part: Range) -> int:
        """Container address minus allocated address, for these container addresses."""
        return self._offsets.find(part) if _is_anonymous(ident) else 0

    def _cancel_late_claims(self, owner: str) -> None:
        """Drop the claims for an address that is released. If they were granted, it would never be freed."""
        if not is_anonymous_owner(owner):
            return
        for claim in self._allocator.list_pending_claims():
            has_caller = claim.request in self._waiting
            if claim.ident == owner and not has_caller:
                self._late_claims.pop(claim.request or 0, None)
                self._allocator.drop_claim(owner, claim.cidr.address)

    def _drop_records(self, owner: str) -> None:
        self._cancel_late_claims(owner)
        for cidr in self._allocator.cidrs_of(owner):
            self._allocator.drop_claim(owner, cidr.address)

    def _check_overlap(self, subnet: Cidr) -> None:
        """Name the cause if a subnet outside the range has lost its counterpart to an older network."""
        is_outside = not subnet.network.overlaps(self._allocator.pool.whole)
        if is_outside and self._find_hazard(subnet.address, 0):
            raise RouterError(
                f"subnet {subnet} has no addresses, because it overlaps another network: see 'weave status'"
            )

    def _check_safe(self, allocated: Cidr, offset: int) -> None:
        """Refuse an address that another host may use although its counterpart is free."""
        address = allocated.address + offset
        if self._list_former_counterparts(address, offset):
            return  # hosts that use the former block know that it is ours
        if hazard := self._find_hazard(address, offset):
            text = f"Unable to claim: address {allocated} {hazard.reason}"
            raise RequestRefusedError(text, Reason.OWNED_BY_PEER)

    def _find_unsafe(self, offset: int, allocated: int) -> Range | None:
        """The part of the range around a free address that must not be allocated at this offset."""
        hazard = self._find_hazard(allocated + offset, offset)
        return Range(hazard.addresses.start - offset, hazard.addresses.end - offset) if hazard else None

    def _list_former_counterparts(self, address: int, offset: int) -> list[int]:
        """What was allocated for a container address while its subnet had another block."""
        allocated = (cidr.address for cidr in self._allocator.cidrs_of(format_address(address)))
        return [counterpart for counterpart in allocated if counterpart not in (address, address - offset)]

    def _drop_former_counterparts(self, address: int, offset: int) -> bool:
        """Release an address's former counterparts, and return whether it had any."""
        former = self._list_former_counterparts(address, offset)
        for counterpart in former:
            self._allocator.drop_claim(format_address(address), counterpart)
        return bool(former)

    async def _submit(self, request: int, start_operation: Callable[[float], None]) -> Succeeded | Cancelled:
        future: asyncio.Future[Succeeded | Cancelled] = asyncio.get_running_loop().create_future()
        self._waiting[request] = future
        try:
            start_operation(self._clock())
            self._pump()
            return await future
        except BaseException:
            # The client disconnected or the commit failed, so no address may be allocated for it later.
            self._waiting.pop(request, None)
            self._allocator.cancel(request)
            raise


def _is_anonymous(ident: str) -> bool:
    return ident == ANONYMOUS_OWNER or is_anonymous_owner(ident)


def _to_container_addresses(ident: str, cidrs: Sequence[Cidr]) -> Sequence[Cidr]:
    """Convert an owner's allocated addresses to those that its container uses.

    Anonymous owners are named after the container address, even after the network was removed.
    """
    return [Cidr(parse_address(ident), cidrs[0].prefix_len)] if is_anonymous_owner(ident) else cidrs
