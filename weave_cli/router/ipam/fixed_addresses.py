"""Remembers the addresses that were used as fixed ones, so that they stay free for their next use. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.ring import join_ranges

#: Beyond this, the address that was claimed longest ago is forgotten.
MAX_FIXED: Final = 1024
#: Releases before 0.7.0 repeat a denied request after 5 s.
_REPEAT_S: Final = 12.0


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
        return join_ranges(Range(address, address + 1) for address in sorted(self._addresses))


class RepeatedRequests:
    """Recognizes the second space request of a peer, which it sends after all other donors have denied."""

    def __init__(self) -> None:
        self._denied_at: dict[tuple[PeerName, Range], float] = {}

    def is_repeat(self, requester: PeerName, wanted: Range, now: float) -> bool:
        """Whether this request was denied a moment ago. If not, the caller must deny it now."""
        self._denied_at = {key: at for key, at in self._denied_at.items() if now - at < _REPEAT_S}
        if self._denied_at.pop((requester, wanted), None) is not None:
            return True
        self._denied_at[requester, wanted] = now
        return False
