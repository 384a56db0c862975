"""How large a host's reserve in a subnet is, and where in the subnet it is taken from. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.ipam.free_space import subtract_ranges
from weave_cli.router.ipam.ring import join_ranges

#: Ten such blocks take less than half of a /24.
_USUAL_BLOCK: Final = 12
_MAX_WORKING: Final = 64
#: Parts of a subnet in the order in which reserves are taken from them, as last octets of a /24; they scale
#: with the subnet. People choose fixed addresses near both ends, and from .100, .150 and .200 upwards.
_PREFERRED: Final = ((163, 199), (213, 249), (113, 149), (21, 100), (0, 256))


class ReserveSize(NamedTuple):
    """A host with fewer than `minimum` free addresses requests `block` more."""

    minimum: int
    block: int
    #: The larger reserve of a host that already uses the subnet, while other hosts have plenty.
    working: int

    def find_demand(self, free: int, *, is_used: bool) -> Demand | None:
        if free < self.minimum:
            return Demand(self.block, keep=self.minimum)
        if is_used and free < self.working * 2 // 3:
            return Demand(self.working - free, keep=self.working)
        return None


class Demand(NamedTuple):
    """A request for `size` addresses, as far as the donor has more than `keep` free ones in the subnet."""

    size: int
    keep: int


def size_reserve(subnet: Cidr, hosts: int) -> ReserveSize:
    """Size the reserves so that together they leave at least half of the subnet where it is."""
    size = subnet.network.size
    block = min(_USUAL_BLOCK, max(0, subnet.usable.size) // (2 * hosts))
    # In the whole range, a block must also hold the subnets of new networks, so it is large and aligned.
    large = min(size // 256, size // (8 * hosts))
    if large > block:
        block = max(block, 1 << (large.bit_length() - 1))
    working = max(block, min(_MAX_WORKING, size * 2 // (5 * hosts)))
    return ReserveSize(minimum=block - block // 3, block=block, working=working)


def find_areas(subnets: Collection[Cidr], whole: Range) -> dict[Cidr, list[Range]]:
    """The addresses that count towards each reserve: the usable ones, except those of smaller subnets."""
    parts = sorted(subnet.network for subnet in subnets)
    sizes = {part.size for part in parts}
    smaller = {size: join_ranges(part for part in parts if part.size < size) for size in sizes}
    return {
        subnet: subtract_ranges(clip([subnet.usable], whole), smaller[subnet.network.size])
        for subnet in subnets
    }


def choose_reserve(subnet: Cidr, free: Sequence[Range], count: int) -> list[Range]:
    """Choose up to `count` of the free addresses, which are in ascending order."""
    chosen = []
    for part in rank_parts(subnet, free):
        if count <= 0:
            break
        size = min(count, part.size)
        chosen.append(Range(part.end - size, part.end))
        count -= size
    return chosen


def rank_parts(subnet: Cidr, parts: Sequence[Range]) -> Iterator[Range]:
    """Yield these addresses, beginning with those that are least likely to be chosen as fixed ones."""
    network = subnet.network
    for first, end in _PREFERRED:
        window = Range(network.start + network.size * first // 256, network.start + network.size * end // 256)
        # From the top, because the owner allocates from the bottom.
        yield from reversed(clip(parts, window))
        parts = subtract_ranges(parts, [window])


def clip(parts: Iterable[Range], window: Range) -> list[Range]:
    clipped = (Range(max(part.start, window.start), min(part.end, window.end)) for part in parts)
    return [part for part in clipped if part.size > 0]
