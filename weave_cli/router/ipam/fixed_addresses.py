"""Remembers the addresses that were used as fixed ones, so that they stay free for their next use. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.net.addresses import Range
from weave_cli.router.ipam.ring import join_ranges, single_address

#: Beyond this, the address that was claimed longest ago is forgotten.
MAX_FIXED: Final = 1024


class FixedAddresses:
    """The addresses that clients of this host have asked for by number, in the order of their last claims."""

    def __init__(self, addresses: Iterable[int] = ()) -> None:
        self._addresses = dict.fromkeys(addresses)
        self.ranges = self._join()
        """The same addresses, ascending."""

    def __contains__(self, address: object) -> bool:
        return address in self._addresses

    def __iter__(self) -> Iterator[int]:
        return iter(self._addresses)

    def add(self, address: int) -> bool:
        """Remember an address. Returns whether it is new."""
        is_new = address not in self._addresses
        self._addresses.pop(address, None)
        self._addresses[address] = None
        if len(self._addresses) > MAX_FIXED:
            del self._addresses[next(iter(self._addresses))]
        if is_new:
            self.ranges = self._join()
        return is_new

    def _join(self) -> list[Range]:
        return join_ranges(map(single_address, sorted(self._addresses)))
