"""Decides whether a duplicate address on shared networks could have been prevented.

A subnet outside the address range takes its addresses from a block inside it. If overlapping subnets have
different blocks, two hosts can allocate the same address. A host that knows the earlier block must not.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple


class Placement(NamedTuple):
    """A subnet and the block that it is allocated from; the two are equal inside the range."""

    subnet: IPv4Network
    block: IPv4Network

    @classmethod
    def parse(cls, subnet: str, block: str | None) -> Placement:
        return cls(IPv4Network(subnet), IPv4Network(block or subnet))

    def __str__(self) -> str:
        return f"{self.subnet} from {self.block}"

    def has(self, address: str) -> bool:
        return IPv4Address(address) in self.subnet

    def find_counterpart(self, address: str) -> str:
        """The address that is allocated for a container's address."""
        return str(self.block[int(IPv4Address(address)) - int(self.subnet.network_address)])


class PlacementHistory:
    """What each host has known, and what it knew when it chose a placement."""

    def __init__(self) -> None:
        self._known: defaultdict[str, set[Placement]] = defaultdict(set)
        self._unknown_to_author: defaultdict[Placement, set[Placement]] = defaultdict(set)
        self._all: set[Placement] = set()

    def note_created(self, host: str, placement: Placement) -> None:
        self._unknown_to_author[placement] |= self._all - self._known[host]
        self._all.add(placement)
        self._known[host].add(placement)

    def note_seen(self, host: str, placements: Iterable[Placement]) -> None:
        self._known[host].update(placements)

    def forget(self, host: str) -> None:
        """The host has lost its data."""
        self._known[host].clear()

    def is_unavoidable(self, address: str, first: str, second: str) -> bool:
        """Whether the address has these counterparts because one author did not know the other's block."""
        return first != second and any(
            placement.has(address)
            and unknown.has(address)
            and {placement.find_counterpart(address), unknown.find_counterpart(address)} == {first, second}
            for placement, others in self._unknown_to_author.items()
            for unknown in others
        )
