"""This host's addresses: the ranges that it owns, which addresses are free, and who uses the others.

`AddressPool` keeps the ring, the free space and the allocations consistent with each other and with the
journal. An owner is a container ID, `weave:expose`, or, for callers without an ID, the address itself as
text. See docs/protocol/addresses.md.
"""

from __future__ import annotations

import copy
import logging
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range, format_address
from weave_cli.router.ipam.fixed_addresses import FixedAddresses
from weave_cli.router.ipam.free_space import FreeSpace, subtract_ranges
from weave_cli.router.ipam.operations import FindUnsafe, PendingAllocation
from weave_cli.router.ipam.ring import Ring, as_cidr, single_address
from weave_cli.router.ipam.ring_merge import address_conflict, merge_rings

log = logging.getLogger(__name__)


@dataclass(slots=True)
class OwnedAddresses:
    """The addresses of one owner. is_container: they are released when the container dies."""

    is_container: bool
    cidrs: list[Cidr] = field(default_factory=list)


class Journal(Protocol):
    """Persists changes before they become visible to peers or clients.

    Calls only queue a change. The router commits all queued changes in one transaction before it takes
    messages or events from the allocator, so a crash never undoes what a peer or a client has received. While
    commits fail, nothing is sent.
    """

    def save_ring(self, ring: Ring) -> None: ...
    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None: ...
    def remove_owned(self, cidr: Cidr) -> None: ...
    def save_fixed(self, addresses: Sequence[int]) -> None: ...


class Allocations:
    """Addresses in use, by owner and by address."""

    def __init__(self, journal: Journal, saved: Mapping[str, OwnedAddresses]) -> None:
        self._journal = journal
        self._holdings = dict(saved)
        self._owner_of = {
            cidr.address: ident for ident, holding in self._holdings.items() for cidr in holding.cidrs
        }

    def addresses(self) -> Iterable[int]:
        return self._owner_of.keys()

    def owner_of(self, address: int) -> str | None:
        return self._owner_of.get(address)

    def find(self, ident: str, part: Range) -> list[Cidr]:
        """The addresses of an owner in a range, in the order in which they were allocated."""
        return [cidr for cidr in self.cidrs_of(ident) if cidr.address in part]

    def all(self) -> dict[str, list[Cidr]]:
        return {ident: list(holding.cidrs) for ident, holding in self._holdings.items()}

    def cidrs_of(self, ident: str) -> list[Cidr]:
        holding = self._holdings.get(ident)
        return list(holding.cidrs) if holding else []

    def is_container(self, ident: str) -> bool:
        return self._holdings[ident].is_container

    def add(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        owner = owner_name(ident, cidr.address)
        holding = self._holdings.setdefault(owner, OwnedAddresses(is_container))
        holding.cidrs.append(cidr)
        self._owner_of[cidr.address] = owner
        self._journal.add_owned(owner, cidr, holding.is_container)

    def remove(self, ident: str, cidr: Cidr) -> None:
        holding = self._holdings[ident]
        holding.cidrs.remove(cidr)
        del self._owner_of[cidr.address]
        if not holding.cidrs:
            del self._holdings[ident]
        self._journal.remove_owned(cidr)


def owner_name(ident: str, address: int) -> str:
    """The key that an address is recorded under."""
    return format_address(address) if ident == ANONYMOUS_OWNER else ident


@dataclass(frozen=True, slots=True)
class SavedState:
    """The journal's contents from an earlier run under the same peer name."""

    ring: Ring | None = None
    holdings: Mapping[str, OwnedAddresses] = field(default_factory=dict)
    fixed: Sequence[int] = ()
    """See FixedAddresses."""
    is_restored: bool = False
    """Whether the ring is from a backup."""


@dataclass(frozen=True, slots=True)
class RingChange:
    """The effect of a received ring. updated: it had new entries. gained: number of addresses gained."""

    updated: bool
    gained: int


@dataclass(frozen=True, slots=True)
class Takeover:
    """Other peers own ranges with addresses that are in use on this host.

    Either a peer took over our ranges, or our journal predates one of our grants. ring: the received ring.
    owner: the owner of the first range.
    """

    ring: Ring
    owner: PeerName
    ranges: tuple[Range, ...]


NO_CHANGE: Final = RingChange(updated=False, gained=0)


class AddressPool:
    """This host's share of the range, and the ring that records who owns the rest."""

    def __init__(self, us: PeerName, whole: Range, journal: Journal, saved: SavedState) -> None:
        self.us = us
        self.whole = whole
        self._journal = journal
        self.ring = Ring(whole)
        self._space = FreeSpace()
        self._takeover: Takeover | None = None
        self.network_parts: tuple[Range, ...] = ()
        """Parts of the range that are reserved for `weave network` subnets, ascending."""
        self.ip_ranges: Mapping[Cidr, Cidr] = {}
        """The `--ip-range` in each of those parts that has one."""
        self._automatic: dict[Range, Range] = {}
        """The usable addresses of each of those ranges, by its subnet and by itself."""
        self._fixed = FixedAddresses(address for address in saved.fixed if address in whole)
        #: Each count raises a version, with which an outdated entry could win against a later grant.
        self._is_counting = not saved.is_restored
        self._load(saved)

    @property
    def has_ring(self) -> bool:
        """Whether the range has been divided."""
        return not self.ring.is_empty

    # Allocate and release

    def use_next_free(self, request: PendingAllocation, *, is_last_resort: bool = False) -> Cidr | None:
        """Allocate a free local address in a subnet; None if there is none.

        is_last_resort: may use an address that is reserved for a smaller subnet, or else a fixed one.
        """
        subnet = request.subnet
        find_unsafe = request.find_unsafe
        automatic = [self.find_automatic(subnet)]
        reserved = [part for part in self.network_parts if part.size < subnet.network.size]
        address = self._find_free(subtract_ranges(automatic, reserved), self._fixed, find_unsafe)
        if address is None and is_last_resort:
            address = self._find_free(automatic, self._fixed, find_unsafe)
        if address is None and is_last_resort:
            address = self._find_free(automatic, (), find_unsafe)
        if address is None:
            return None
        cidr = Cidr(address, subnet.prefix_len)
        self.use(owner_name(request.ident, address + request.offset), cidr, is_container=request.is_container)
        return cidr

    def _find_free(
        self, parts: list[Range], excluded: Container[int], find_unsafe: FindUnsafe | None
    ) -> int | None:
        while True:
            candidates = (self._space.next_free(part, excluded) for part in parts)
            address = next((free for free in candidates if free is not None), None)
            unsafe = find_unsafe(address) if find_unsafe and address is not None else None
            if not unsafe:
                return address
            parts = subtract_ranges(parts, [unsafe])

    def set_ip_ranges(self, ip_ranges: Mapping[Cidr, Cidr]) -> None:
        self.ip_ranges = ip_ranges
        self._automatic = {}
        for subnet, ip_range in ip_ranges.items():
            part = ip_range.network
            usable = Range(max(part.start, subnet.usable.start), min(part.end, subnet.usable.end))
            # Docker's requests name the range, unless an earlier release has created its network.
            self._automatic[subnet.network] = self._automatic[part] = usable

    def find_automatic(self, subnet: Cidr) -> Range:
        """The addresses that a request for any address in this subnet may get."""
        return self._automatic.get(subnet.network, subnet.usable)

    def narrow(self, wanted: Range) -> Range:
        """Limit a space request for a network's subnet to its `--ip-range`."""
        return self._automatic.get(wanted, wanted)

    def remember_fixed(self, address: int) -> None:
        if address in self.whole and self._fixed.add(address):
            self._journal.save_fixed(list(self._fixed))

    def use(self, ident: str, cidr: Cidr, *, is_container: bool) -> None:
        """Allocate this address, which must be free and ours, or outside the range and unused here."""
        if cidr.address in self.whole:
            self._space.take(single_address(cidr.address))
            self._count_use(cidr.address, -1)
        self.allocations.add(ident, cidr, is_container)

    def release_address(self, ident: str, address: int) -> bool:
        """Take an address back if this owner has it, and return whether it did."""
        cidrs = self.allocations.find(ident, single_address(address))
        for cidr in cidrs:
            self.release(ident, cidr)
        return bool(cidrs)

    def release(self, ident: str, cidr: Cidr, *, reuse_last: bool = False) -> None:
        """Take an address back from its owner. reuse_last: allocate all other free addresses first."""
        self.allocations.remove(ident, cidr)
        if self.ring.owner_of(cidr.address) == self.us:
            self._space.give_back(single_address(cidr.address), reuse_last=reuse_last)
            self._count_use(cidr.address, +1)

    def _count_use(self, address: int, change: int) -> None:
        if self._is_counting:
            self.ring.count_use(address, change)
            self._journal.save_ring(self.ring)

    # Change the ring

    def divide(self, names: Iterable[PeerName]) -> None:
        self.ring.seed(names)
        self._space = FreeSpace(self.ring.owned_by(self.us))
        self._journal.save_ring(self.ring)
        log.info("range %s divided; seed peers: %d", as_cidr(self.whole), len(self.ring.seeds))

    def donate(self, wanted: Range, requester: PeerName) -> Range | None:
        """Give part of our free space in a range to another peer; None if we have none."""
        donation = self._space.choose_donation(wanted, self._fixed.ranges)
        if donation is not None:
            self.grant(donation, requester)
            self.count_and_save()
        return donation

    def grant(self, part: Range, requester: PeerName) -> None:
        """Give these free addresses to another peer. Call `count_and_save` after the last grant."""
        self._space.take(part)
        self.ring.grant(part, requester)

    def plan_donations(
        self, requests: Iterable[tuple[PeerName, Range]], jump: int
    ) -> tuple[Ring | None, list[tuple[PeerName, Range]]]:
        """Return the entries that these donations would change, and the requests that must be denied."""
        ring = Ring(self.whole, self.ring.entries)
        space = copy.deepcopy(self._space)
        denied = []
        for requester, wanted in requests:
            if (donation := space.choose_donation(wanted, self._fixed.ranges)) is None:
                denied.append((requester, wanted))
            else:
                space.take(donation)
                ring.grant(donation, requester, jump=jump)
        unchanged = set(self.ring.entries)
        changed = [entry for entry in ring.entries if entry not in unchanged]
        return Ring(self.whole, changed, self.ring.seeds) if changed else None, denied

    def list_free(self, parts: Iterable[Range]) -> list[Range]:
        return [free for part in parts for free in self._space.free_in(part)]

    def list_unfixed(self, parts: Iterable[Range]) -> list[Range]:
        """The free addresses in these ascending ranges, except those that were used as fixed ones."""
        return subtract_ranges(self.list_free(parts), self._fixed.ranges)

    def count_free(self, parts: Iterable[Range]) -> int:
        return sum(map(self._space.count_free, parts))

    def has_free(self, part: Range) -> bool:
        return self._space.count_free(part) > 0

    def merge(self, theirs: Ring) -> RingChange:
        """Merge a received ring into ours. On a conflict, raise RemoteProtocolError and change nothing."""
        if theirs == self.ring:
            return NO_CHANGE
        merged = merge_rings(self.ring, theirs, self.us, self.has_allocations, accepts_loss=True)
        if merged.ring == self.ring:
            return NO_CHANGE
        before = self.ring.owned_by(self.us)
        after = merged.ring.owned_by(self.us)
        lost = subtract_ranges(before, after)
        gained = subtract_ranges(after, before)
        if used := tuple(filter(self.has_allocations, lost)):
            self._takeover = Takeover(theirs, merged.ring.owner_of(used[0].start) or UNKNOWN_PEER, used)
            # Raises with the Go routers' message if they would have detected this conflict.
            merge_rings(self.ring, theirs, self.us, self.has_allocations)
            raise address_conflict(f"incoming ring takes {used[0]} away, where addresses are in use")
        self.ring = merged.ring
        for part in lost:
            log.info("another peer now owns %s; none of its addresses was in use here", part)
            self._space.take(part)
        for part in gained:
            self._gain(part)
        self.count_and_save()
        return RingChange(merged.updated, sum(part.size for part in gained))

    @property
    def takeover(self) -> Takeover | None:
        """The ranges that other peers took over and that are still in use here; None if there are none."""
        takeover = self._takeover
        if takeover is not None and not any(map(self.has_allocations, takeover.ranges)):
            # None of the addresses is in use any more, so the next ring can be merged.
            self._takeover = takeover = None
        return takeover

    def accept_takeover(self) -> list[tuple[str, Cidr, bool]]:
        """Give up the ranges that other peers took over, including the addresses in use there.

        Returns these addresses, each between its owner and whether that is a container.
        """
        if (takeover := self._takeover) is None:
            return []
        merged = merge_rings(self.ring, takeover.ring, self.us, self.has_allocations, accepts_loss=True)
        return self.replace_ring(merged.ring)

    def replace_ring(self, ring: Ring) -> list[tuple[str, Cidr, bool]]:
        """Use this ring instead of ours. Returns the addresses that were lost, like `accept_takeover`."""
        lost = []
        self.ring = Ring(ring.whole, ring.entries, ring.seeds)
        self._takeover = None
        for ident, cidrs in self.allocations.all().items():
            for cidr in cidrs:
                if not self._may_be_used(cidr.address):
                    lost.append((ident, cidr, self.allocations.is_container(ident)))
                    self.allocations.remove(ident, cidr)
        self._space = FreeSpace()
        for part in self.ring.owned_by(self.us):
            self._gain(part)
        self.count_and_save()
        return lost

    def take_over(self, peer: PeerName) -> int:
        """Make everything that a dead peer owns ours; returns the number of addresses gained."""
        gained = self.ring.transfer(peer, self.us)
        for part in gained:
            self._gain(part)
        if gained:
            self.count_and_save()
        return sum(part.size for part in gained)

    def hand_over(self, heir: PeerName | None) -> None:
        """Transfer all our ranges to the heir. Without one they have no owner, and nothing is saved."""
        self.ring.transfer(self.us, UNKNOWN_PEER if heir is None else heir)
        self._space = FreeSpace()
        if heir is not None:
            self._journal.save_ring(self.ring)

    def has_allocations(self, part: Range) -> bool:
        """Whether any address of a range of ours is in use."""
        return self._space.count_free(part) < part.size

    def _load(self, saved: SavedState) -> None:
        """Restore the saved state if it divided the same range; otherwise start empty."""
        stored = saved.ring or self.ring
        is_same_range = stored.whole == self.whole
        if is_same_range:
            self.ring = stored
        else:
            log.warning("discarding the stored ring, which is for range %s", as_cidr(stored.whole))
            self._journal.save_ring(self.ring)
        kept: dict[str, OwnedAddresses] = {}
        for ident, holding in saved.holdings.items():
            for cidr in holding.cidrs:
                if is_same_range and self._may_be_used(cidr.address):
                    kept.setdefault(ident, OwnedAddresses(holding.is_container)).cidrs.append(cidr)
                else:
                    log.warning(
                        "this peer no longer owns %s, used by %s", format_address(cidr.address), ident
                    )
                    self._journal.remove_owned(cidr)
        self.allocations = Allocations(self._journal, kept)
        for part in self.ring.owned_by(self.us):
            self._gain(part)
        if self._is_counting and self.ring.report_free(self.us, self._space.count_free):
            self._journal.save_ring(self.ring)

    def _may_be_used(self, address: int) -> bool:
        return address not in self.whole or self.ring.owner_of(address) == self.us

    def _gain(self, part: Range) -> None:
        """Add a range to the free space, except for addresses that are already in use here."""
        used = sorted(address for address in self.allocations.addresses() if address in part)
        for free in subtract_ranges([part], [single_address(address) for address in used]):
            self._space.give_back(free)

    def count_and_save(self) -> None:
        """Update the free counts of our entries, and queue the ring for the journal."""
        if self._is_counting:
            self.ring.report_free(self.us, self._space.count_free)
        self._journal.save_ring(self.ring)

    def end_restoration(self) -> None:
        """Resume counting, because the ring from the backup has been brought up to date."""
        if not self._is_counting:
            self._is_counting = True
            self.count_and_save()
