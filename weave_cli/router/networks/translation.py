"""Addresses of networks whose subnet is outside the allocation range: containers see them at a constant
offset from what the allocator gave out.
"""

from __future__ import annotations

from bisect import bisect, insort
from collections.abc import Iterable
from typing import Self

from weave_cli.net.addresses import Cidr, Range
from weave_cli.router.networks.definitions import Definition, read_subnet


class SubnetOffsets:
    """Of subnets outside the range, how much higher they are than the part that belongs to them."""

    def __init__(self) -> None:
        self._offsets: list[tuple[int, int, int]] = []
        """First address of each subnet, the end, and the offset; ascending, without overlaps."""

    @classmethod
    def of(cls, definitions: Iterable[Definition]) -> Self:
        """Of two subnets that overlap, because hosts made them at the same time, only the older one counts:
        no address may have two counterparts. Removed networks count last; Docker may still have containers on
        them.
        """
        found = cls()
        outside = (one for one in definitions if one.allocated_from is not None)
        for one in sorted(outside, key=lambda one: (one.is_removed, one.version, one.subnet)):
            subnet = read_subnet(one.subnet)
            found._add(subnet.network, subnet.address - one.reserved.address)
        return found

    def find(self, part: Range) -> int:
        """The offset of these addresses; 0 where they are allocated as they are."""
        at = bisect(self._offsets, part.start, key=lambda one: one[0])
        if at:
            _, end, offset = self._offsets[at - 1]
            if part.end <= end:
                return offset
        return 0

    def _add(self, subnet: Range, offset: int) -> None:
        at = bisect(self._offsets, subnet.start, key=lambda one: one[0])
        is_free = not at or self._offsets[at - 1][1] <= subnet.start
        if is_free and (at == len(self._offsets) or subnet.end <= self._offsets[at][0]):
            insort(self._offsets, (subnet.start, subnet.end, offset))


def shift(cidr: Cidr, offset: int) -> Cidr:
    return Cidr(cidr.address + offset, cidr.prefix_len)
