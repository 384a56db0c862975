"""Tracks the free addresses in this host's share of the range and chooses the next one to allocate."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import accumulate
from typing import Final

from weave_cli.net.addresses import Range
from weave_cli.router.ipam.ring import join_ranges

#: Maximum number of remembered `reuse_last` addresses.
_MAX_RELEASED: Final = 1024


class FreeSpace:
    """Free addresses as sorted ranges, because a pool may hold a million addresses."""

    def __init__(self, free: Iterable[Range] = ()) -> None:
        self._free = join_ranges(sorted(free))
        self._released: dict[int, None] = {}
        """Free addresses that are reused last, in the order of their release."""

    def count_free(self, part: Range) -> int:
        return sum(piece.size for piece in self.free_in(part))

    def free_in(self, part: Range) -> Iterator[Range]:
        """The free parts of a range, ascending."""
        index = max(0, self._index_at(part.start))
        while index < len(self._free) and self._free[index].start < part.end:
            start, end = max(self._free[index].start, part.start), min(self._free[index].end, part.end)
            if start < end:
                yield Range(start, end)
            index += 1

    def next_free(self, part: Range, excluded: Container[int] = ()) -> int | None:
        """The lowest free address; those released with `reuse_last` only if there is no other."""
        for free_range in self.free_in(part):
            for address in range(free_range.start, free_range.end):
                if address not in self._released and address not in excluded:
                    return address
        released = (address for address in self._released if address not in excluded)
        return next((address for address in released if address in part), None)

    def take(self, part: Range) -> None:
        index = self._index_at(part.start)
        enclosing = self._free[index]
        if not (enclosing.start <= part.start and part.end <= enclosing.end):
            raise ValueError(f"{part} is not all free")
        rest = [Range(enclosing.start, part.start), Range(part.end, enclosing.end)]
        self._free[index : index + 1] = [piece for piece in rest if piece.size]
        for address in (
            [address for address in self._released if address in part] if part.size > 1 else [part.start]
        ):
            self._released.pop(address, None)

    def give_back(self, part: Range, *, reuse_last: bool = False) -> None:
        """Return a range to the free space. Raises ValueError if part of it is already free.

        reuse_last: for a single address that its last owner may claim again.
        """
        index = self._index_at(part.start) + 1
        if self.count_free(part):
            raise ValueError(f"{part} is free already")
        before = self._free[index - 1] if index and self._free[index - 1].end == part.start else None
        after = self._free[index] if index < len(self._free) and self._free[index].start == part.end else None
        joined = Range(before.start if before else part.start, after.end if after else part.end)
        self._free[index - bool(before) : index + bool(after)] = [joined]
        if reuse_last:
            self._released[part.start] = None
            if len(self._released) > _MAX_RELEASED:
                del self._released[next(iter(self._released))]

    def choose_donation(self, wanted: Range, fixed: Sequence[Range] = ()) -> Range | None:
        """Choose what to donate from a range: its largest aligned free block, or half of that block if it
        holds most of the free addresses.

        fixed: ascending addresses that are donated singly, and only if no other is free.
        """
        free = subtract_ranges(self.free_in(wanted), fixed)
        if not free:
            address = self.next_free(wanted)
            return None if address is None else Range(address, address + 1)
        biggest = max(map(biggest_block, reversed(free)), key=lambda block: block.size)  # the last of equals
        if biggest.size > sum(free_range.size for free_range in free) // 2:
            return Range(biggest.start + biggest.size // 2, biggest.end)
        return biggest

    def _index_at(self, address: int) -> int:
        """Index of the last free range that starts at or before an address; -1 if there is none."""
        return bisect_right(self._free, address, key=lambda free: free.start) - 1


def biggest_block(free_range: Range) -> Range:
    """The largest part of a range that is a CIDR."""
    size = 1 << (free_range.size.bit_length() - 1)
    while True:
        start = -(-free_range.start // size) * size
        if start + size <= free_range.end:
            return Range(start, start + size)
        size //= 2


def subtract_ranges(ranges: Iterable[Range], taken: Sequence[Range]) -> list[Range]:
    """Return the parts of `ranges` that are not in `taken`. Both are ascending."""
    starts = [cut.start for cut in taken]
    ends = list(accumulate((cut.end for cut in taken), max))  # one range may contain the next
    left = []
    for part in ranges:
        start = part.start
        for cut in taken[bisect_right(ends, part.start) : bisect_left(starts, part.end)]:
            if start < cut.start:
                left.append(Range(start, cut.start))
            start = max(start, cut.end)
        if start < part.end:
            left.append(Range(start, part.end))
    return left
