"""The API's access to the allocator: requests become futures, and events their results.

Some networks have subnets outside the allocation range. Their addresses are allocated inside it, at a
constant offset, and translated here: callers only know what containers see. That is for anonymous owners, as
Docker's addresses have; others cannot be on these networks.

Answers are given only after the allocator's journal was committed: the pump calls `deliver` then.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.names import ANONYMOUS_OWNER, PeerName
from weave_cli.net.addresses import Address, Cidr, Range, format_address, parse_address
from weave_cli.router.ipam.address_pool import owner_name
from weave_cli.router.ipam.address_recovery import AddressRecovery
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.operations import Answered, Cancelled, Refused
from weave_cli.router.networks.definitions import Definition
from weave_cli.router.networks.translation import SubnetOffsets, shift

log = logging.getLogger(__name__)


class AllocatorService:
    """Refusals are RouterErrors with the text of Go routers; calls may wait for ever."""

    def __init__(
        self,
        allocator: Allocator,
        clock: Callable[[], float],
        pump: Callable[[], None],
        list_networks: Callable[[], Iterable[Definition]] = tuple,
        find_refusal: Callable[[PeerName], str] = lambda peer: "",
    ) -> None:
        """pump: settles everything that a change of the allocator causes; list_networks: those of
        `weave network`; find_refusal: why a peer that runs cannot connect, or an empty string.
        """
        self._find_refusal = find_refusal
        self._list_networks = list_networks
        self._allocator = allocator
        self._clock = clock
        self._pump = pump
        self.recovery = AddressRecovery(allocator, clock, pump)
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[Answered | Cancelled]] = {}
        self._late_claims: dict[int, str] = {}
        """Addresses that are in use already, by request."""
        self._read_networks()

    @property
    def default_subnet(self) -> Cidr:
        return self._allocator.default_subnet

    async def allocate(self, ident: str, subnet: Cidr, *, is_container: bool) -> Cidr | None:
        """Allocate an address of the subnet; None if we cancelled the operation."""
        offset = self._find_offset(ident, subnet.network)
        end = await self._ask(
            lambda request: self._allocator.allocate(
                request,
                ident,
                shift(subnet, -offset),
                is_container=is_container,
                now=self._clock(),
                offset=offset,
            )
        )
        return shift(end.cidr, offset) if isinstance(end, Answered) and end.cidr else None

    async def claim(
        self,
        ident: str,
        cidr: Cidr,
        *,
        no_error_on_unknown: bool,
        is_container: bool,
        is_local_only: bool = False,
    ) -> bool:
        """Claim this address; False if we cancelled the operation."""
        offset = self._find_offset(ident, _only(cidr.address))
        allocated = shift(cidr, -offset)
        self.recovery.before_claim(cidr.address, is_in_use=no_error_on_unknown)
        try:
            end = await self._ask(
                lambda request: self._allocator.claim(
                    request,
                    format_address(cidr.address) if offset else ident,
                    allocated,
                    no_error_on_unknown=no_error_on_unknown,
                    is_local_only=is_local_only,
                    is_container=is_container,
                    now=self._clock(),
                )
            )
        except RouterError as error:
            if not offset:
                raise
            text = error.message.replace(str(allocated), str(cidr))
            raise RouterError(f"{text} (allocated as {format_address(allocated.address)})") from error
        return isinstance(end, Answered)

    async def wait_for_ring(self) -> bool:
        end = await self._ask(lambda request: self._allocator.wait_for_ring(request, self._clock()))
        return isinstance(end, Answered)

    def lookup(self, ident: str, subnet: Cidr) -> Sequence[Cidr]:
        offset = self._find_offset(ident, subnet.network)
        return [shift(cidr, offset) for cidr in self._allocator.lookup(ident, shift(subnet, -offset))]

    def free(self, ident: str, address: Address) -> None:
        offset = self._find_offset(ident, _only(address))
        if not self.recovery.intercept_release(owner_name(ident, address), address):
            owner = format_address(address) if offset else ident
            self._allocator.free(owner, address - offset, self._clock())
        self._pump()

    def delete(self, ident: str, *, reuse_last: bool = False) -> None:
        cidrs = self._allocator.cidrs_of(ident)
        intercepted = [cidr for cidr in cidrs if self.recovery.intercept_release(ident, cidr.address)]
        if not intercepted or len(intercepted) < len(cidrs):
            self._allocator.delete(ident, self._clock(), reuse_last=reuse_last)
        self._pump()

    def owned(self) -> Mapping[str, Sequence[Cidr]]:
        """Without addresses that other hosts do not know of yet: see `networks_changed`."""
        owned = self._allocator.owned().items()
        return {
            ident: _as_seen(ident, cidrs)
            for ident, cidrs in owned
            if self._find_unallocated(ident, cidrs) is None
        }

    def networks_changed(self) -> None:
        """Also allocates addresses in use of networks that this host has just heard of, after it lost its
        data, or whose subnet belongs to another part of the range now.
        """
        self._read_networks()
        for ident, cidrs in self._allocator.owned().items():
            cidr = self._find_unallocated(ident, cidrs)
            if cidr is not None:
                request = next(self._numbers)
                self._late_claims[request] = ident
                self._allocator.claim(
                    request,
                    ident,
                    cidr,
                    no_error_on_unknown=True,
                    is_container=False,
                    now=self._clock(),
                )

    def take_over(self, peer: str) -> int:
        """Take over the ranges of a dead peer; returns the number of addresses gained."""
        gained = self._allocator.take_over(peer, self._clock(), find_refusal=self._find_refusal)
        self._pump()
        return gained

    def deliver(self) -> None:
        """Give the allocator's results to those who wait for them."""
        while event := self._allocator.next_event():
            future = self._waiting.pop(event.request, None)
            late = self._late_claims.pop(event.request, None)
            if late is not None and isinstance(event, Refused):
                log.warning("two containers may have address %s: %s", late, event.reason)
            if future is None or future.done():
                continue
            match event:
                case Answered() | Cancelled():
                    future.set_result(event)
                case Refused(reason=reason):
                    future.set_exception(RouterError(reason))

    def cancel_all(self) -> None:
        """The router ends: tell everybody who waits."""
        for request, future in self._waiting.items():
            self._allocator.cancel(request, self._clock())
            if not future.done():
                future.set_result(Cancelled(request))
        self._waiting.clear()
        self.recovery.stop()

    def _read_networks(self) -> None:
        networks = list(self._list_networks())
        self._offsets = SubnetOffsets.of(networks)
        self._allocator.reserve(one.reserved.network for one in networks if not one.is_removed)

    def _find_unallocated(self, ident: str, cidrs: Sequence[Cidr]) -> Cidr | None:
        """What an owner should have in the range, and has not: the counterpart of its anonymous address."""
        if not _is_address(ident):
            return None
        seen = parse_address(ident)
        offset = self._offsets.find(_only(seen))
        if not offset or any(cidr.address == seen - offset for cidr in cidrs):
            return None
        return Cidr(seen - offset, cidrs[0].prefix_len)

    def _find_offset(self, ident: str, part: Range) -> int:
        """How much higher containers see these addresses than they are allocated."""
        return self._offsets.find(part) if ident == ANONYMOUS_OWNER or _is_address(ident) else 0

    async def _ask(self, begin: Callable[[int], None]) -> Answered | Cancelled:
        request = next(self._numbers)
        future: asyncio.Future[Answered | Cancelled] = asyncio.get_running_loop().create_future()
        self._waiting[request] = future
        try:
            begin(request)
            self._pump()
            return await future
        except BaseException:
            # The client is gone, or its request cannot be stored: it must not get an address later.
            self._waiting.pop(request, None)
            self._allocator.cancel(request, self._clock())
            raise


def _only(address: int) -> Range:
    return Range(address, address + 1)


def _is_address(ident: str) -> bool:
    """Is it the owner of an anonymous address, which is the address as text?"""
    try:
        parse_address(ident)
    except UsageError:
        return False
    return True


def _as_seen(ident: str, cidrs: Sequence[Cidr]) -> Sequence[Cidr]:
    """Anonymous owners are named after the address that containers see, also when the network is gone."""
    return [Cidr(parse_address(ident), cidrs[0].prefix_len)] if _is_address(ident) else cidrs
