"""The free addresses of this host's part of the range, and which of them is given out next."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.net.addresses import Range
from weave_cli.router.ipam.ring import join_ranges

#: Remember that many released addresses.
_MAX_RELEASED: Final = 1024


class FreeSpace:
    """The free parts of what we own, as sorted ranges: a pool may hold a million addresses."""

    def __init__(self, free: Iterable[Range] = ()) -> None:
        self._free = join_ranges(sorted(free))
        self._released: dict[int, None] = {}
        """Free addresses that are reused last, in the order of their release."""

    def count_free(self, part: Range) -> int:
        return sum(cut.size for cut in self.free_in(part))

    def free_in(self, part: Range) -> Iterator[Range]:
        """The free parts of a range, ascending."""
        at = max(0, self._at(part.start))
        while at < len(self._free) and self._free[at].start < part.end:
            start, end = max(self._free[at].start, part.start), min(self._free[at].end, part.end)
            if start < end:
                yield Range(start, end)
            at += 1

    def is_free(self, address: int) -> bool:
        at = self._at(address)
        return at >= 0 and address in self._free[at]

    def next_free(self, part: Range) -> int | None:
        """The lowest free address; those released with `reuse_last` only if there is no other."""
        for stretch in self.free_in(part):
            for address in range(stretch.start, stretch.end):
                if address not in self._released:
                    return address
        return next((address for address in self._released if address in part), None)

    def take(self, part: Range) -> None:
        at = self._at(part.start)
        whole = self._free[at]
        if not (whole.start <= part.start and part.end <= whole.end):
            raise ValueError(f"{part} is not all free")
        rest = [Range(whole.start, part.start), Range(part.end, whole.end)]
        self._free[at : at + 1] = [one for one in rest if one.size]
        for address in [one for one in self._released if one in part] if part.size > 1 else [part.start]:
            self._released.pop(address, None)

    def give_back(self, part: Range, *, reuse_last: bool = False) -> None:
        """reuse_last: for a single address whose last owner may come back for it."""
        at = self._at(part.start) + 1
        if self.count_free(part):
            raise ValueError(f"{part} is free already")
        before = self._free[at - 1] if at and self._free[at - 1].end == part.start else None
        after = self._free[at] if at < len(self._free) and self._free[at].start == part.end else None
        joined = Range(before.start if before else part.start, after.end if after else part.end)
        self._free[at - bool(before) : at + bool(after)] = [joined]
        if reuse_last:
            self._released[part.start] = None
            if len(self._released) > _MAX_RELEASED:
                del self._released[next(iter(self._released))]

    def choose_donation(self, wanted: Range) -> Range | None:
        """What to give away of a range: its largest aligned free block, or half of it if that is most of what
        is free.
        """
        free = list(self.free_in(wanted))
        if not free:
            return None
        biggest = biggest_block(free[0])
        for stretch in free[1:]:
            block = biggest_block(stretch)
            if block.size >= biggest.size:
                biggest = block
        if biggest.size > sum(stretch.size for stretch in free) // 2:
            return Range(biggest.start + biggest.size // 2, biggest.end)
        return biggest

    def _at(self, address: int) -> int:
        """Index of the last free range that starts at or before an address; -1 if there is none."""
        return bisect_right(self._free, address, key=lambda one: one.start) - 1


def biggest_block(stretch: Range) -> Range:
    """The largest part of a range that is a CIDR."""
    size = 1 << (stretch.size.bit_length() - 1)
    while True:
        start = -(-stretch.start // size) * size
        if start + size <= stretch.end:
            return Range(start, start + size)
        size //= 2


def subtract_ranges(whole: Iterable[Range], taken: Iterable[Range]) -> list[Range]:
    """What is in the first but not in the second; both ascending."""
    left = list(whole)
    for cut in taken:
        left = [
            piece
            for one in left
            for piece in (Range(one.start, min(one.end, cut.start)), Range(max(one.start, cut.end), one.end))
            if piece.start < piece.end
        ]
    return left
