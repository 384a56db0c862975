"""Chooses subnets for `weave network`, and maps those outside the address range to parts inside it.

Docker does not connect a container to two networks with overlapping subnets, and the automatic network covers
the whole address range. Subnets therefore come from a block outside the range: 10.48.8.0/24 is allocated
from 10.32.8.0/24. Each part of the range belongs to one network, so subnets in such blocks never overlap.

The preferred range is usually smaller than the address range. Each of its subnets also has one fixed part,
and these parts are spread over the whole address range. Hosts that are apart take parts only from their own
shares, so they still choose different subnets.
"""

from __future__ import annotations

import hashlib
from bisect import bisect, insort
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import Final, Self

from weave_cli.net.addresses import Cidr, Range, parse_cidr
from weave_cli.net.chosen_ranges import FALLBACK_RANGE, PREFERRED_RANGE
from weave_cli.net.network_definition import Definition, read_subnet
from weave_cli.router.networks.former_blocks import Block

#: Prefix length of automatically chosen subnets.
CHOSEN_PREFIX_LEN: Final = 24
#: The subnets of the preferred range that are used, by their third byte. Hosts that join later are most
#: likely to need those at its ends: for LANs and VPNs, and for the 172.16.238.0/24 of Compose's examples.
_PREFERRED_NUMBERS: Final = range(32, 224)
_FIRST_BLOCK: Final = parse_cidr("10.48.0.0/12")
_MAX_BLOCKS: Final = 16


@dataclass(frozen=True, slots=True)
class Placement:
    """The subnet chosen for a network, and where its addresses come from.

    allocated_from: the part of the range that a subnet outside the range maps to.
    """

    subnet: Cidr
    allocated_from: Cidr | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SubnetSurvey:
    """The hosts' responses about subnets outside the address range.

    free_blocks: the blocks of `list_blocks` that overlap no route on any host.
    is_preferred_free: whether no host has a route or one of Docker's address pools in the preferred range.
    """

    free_blocks: tuple[Cidr, ...] = ()
    is_preferred_free: bool = False


def find_preferred(whole: Cidr, seed: str, available: Sequence[Range]) -> Iterator[Block]:
    """Yield the subnets of the preferred range whose parts are available, in an order that the seed decides.

    Nothing is available before the hosts have divided the address range, so then all parts count.
    """
    if whole.network.overlaps(PREFERRED_RANGE.network):
        return
    size = 1 << (32 - CHOSEN_PREFIX_LEN)
    starts = range(whole.network.start, whole.network.end, size)
    stride = max(1, len(starts) // len(_PREFERRED_NUMBERS))
    # From the middle of each stride, because the automatic network uses the start of the address range.
    pairs = list(zip(_PREFERRED_NUMBERS, starts[stride // 2 :: stride], strict=False))
    first = _derive_position(seed) % len(pairs)
    for number, start in (*pairs[first:], *pairs[:first]):
        part = Cidr(start, CHOSEN_PREFIX_LEN)
        # More than half, which cannot be true on both sides of a partition.
        if not available or 2 * _count_overlap(part.network, available) > size:
            yield Block(Cidr(PREFERRED_RANGE.address + number * size, CHOSEN_PREFIX_LEN), part)


def list_blocks(whole: Cidr) -> tuple[Cidr, ...]:
    """Blocks of private addresses, as large as the range and outside it; the same on all hosts."""
    if whole.prefix_len < FALLBACK_RANGE.prefix_len:
        return ()
    size = whole.network.size
    private = FALLBACK_RANGE.network
    first = whole.network.end if whole.address in private else _FIRST_BLOCK.address
    start = first // size * size - private.start
    blocks = (
        Cidr(private.start + (start + offset) % private.size, whole.prefix_len)
        for offset in range(0, private.size, size)
    )
    return tuple(islice((block for block in blocks if block != whole), _MAX_BLOCKS))


def find_free_parts(
    whole: Cidr, prefix_len: int, seed: str, taken: Collection[Cidr], available: Sequence[Range]
) -> Iterator[Cidr]:
    """Yield the parts of the range that are not taken, beginning with those in the available ranges.

    The order depends on the seed, so that two hosts that create different networks at the same time are
    unlikely to collide. A part may be yielded more than once.
    """
    if whole.prefix_len > prefix_len:
        return
    size = 1 << (32 - prefix_len)
    position = _derive_position(seed)
    ranges = [cidr.network for cidr in taken]

    def find_in(area: Sequence[Range]) -> Iterator[Cidr]:
        parts = (Cidr(start, prefix_len) for start in _rotate_starts(area, size, position))
        return (part for part in parts if not any(map(part.network.overlaps, ranges)))

    # Hosts know each other's free addresses only roughly. They should still agree on the subnet of a name,
    # so the seed's first choice is used unless most of it is unavailable.
    first = next(find_in([whole.network]), None)
    if first is not None and 2 * _count_overlap(first.network, available) >= size:
        yield first
    yield from find_in(available)
    # In a small range, no reachable host may have a whole part.
    partly_available = {Cidr(free.start, prefix_len).subnet for free in available}
    candidates = sorted(part for part in partly_available if not overlaps_any(part, taken))
    yield from sorted(candidates, key=lambda part: -_count_overlap(part.usable, available))
    yield from find_in([whole.network])


def _derive_position(seed: str) -> int:
    return int.from_bytes(hashlib.sha256(seed.encode()).digest()[:4], "big")


def _rotate_starts(area: Sequence[Range], size: int, position: int) -> Iterator[int]:
    """Yield the starts of all aligned blocks in the area, beginning at a position and wrapping around."""
    runs = [range(-(-part.start // size) * size, part.end - size + 1, size) for part in area]
    if count := sum(map(len, runs)):
        yield from islice(chain(*runs), position % count, None)
        yield from islice(chain(*runs), position % count)


def _count_overlap(part: Range, others: Iterable[Range]) -> int:
    return sum(max(0, min(part.end, other.end) - max(part.start, other.start)) for other in others)


def place_outside(
    whole: Cidr, blocks: Collection[Cidr], parts: Iterable[Cidr], subnets: Collection[Cidr]
) -> Placement | None:
    """Place the first part whose counterpart in one of the blocks overlaps no existing subnet."""
    if not blocks:
        return None
    for part in parts:
        for block in blocks:
            subnet = Cidr(block.address + part.address - whole.address, part.prefix_len)
            if not overlaps_any(subnet, subnets):
                return Placement(subnet, part)
    return None


def place_at_offset(whole: Cidr, subnet: Cidr, offset: int) -> Placement | None:
    """Place a subnet so that its addresses have this offset; None if that is not a block of the range."""
    start = subnet.address - offset
    is_aligned = start % subnet.network.size == 0
    is_inside = whole.address <= start <= whole.network.end - subnet.network.size
    return Placement(subnet, Cidr(start, subnet.prefix_len)) if is_aligned and is_inside else None


def overlaps_any(cidr: Cidr, others: Collection[Cidr]) -> bool:
    return any(cidr.network.overlaps(other.network) for other in others)


class SubnetOffsets:
    """Maps each subnet outside the range to its offset: container address minus allocated address."""

    def __init__(self) -> None:
        self._offsets: list[tuple[int, int, int]] = []
        """Start, end and offset of each subnet; ascending, without overlaps."""

    @classmethod
    def of(cls, definitions: Iterable[Definition]) -> Self:
        """Compute the offsets of these networks.

        If concurrently created subnets overlap, only the older one is mapped, because no address may have
        two counterparts. Removed networks are mapped last, newest first; Docker may still have containers on
        them.
        """
        offsets = cls()
        outside = [network for network in definitions if network.allocated_from is not None]
        outside.sort(key=lambda network: (network.version, network.subnet))
        active = [network for network in outside if not network.is_removed]
        removed = [network for network in reversed(outside) if network.is_removed]
        for network in (*active, *removed):
            subnet = read_subnet(network.subnet)
            offsets._add(subnet.network, subnet.address - network.reserved.address)
        return offsets

    def find(self, part: Range) -> int:
        """The offset of these addresses; 0 if they are not translated."""
        index = bisect(self._offsets, part.start, key=lambda row: row[0])
        if index:
            _, end, offset = self._offsets[index - 1]
            if part.end <= end:
                return offset
        return 0

    def _add(self, subnet: Range, offset: int) -> None:
        index = bisect(self._offsets, subnet.start, key=lambda row: row[0])
        is_free = not index or self._offsets[index - 1][1] <= subnet.start
        if is_free and (index == len(self._offsets) or subnet.end <= self._offsets[index][0]):
            insort(self._offsets, (subnet.start, subnet.end, offset))


def shift(cidr: Cidr, offset: int) -> Cidr:
    return Cidr(cidr.address + offset, cidr.prefix_len)
