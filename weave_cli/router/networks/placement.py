"""Chooses the subnets of networks on all hosts.

Docker connects no container to two networks whose subnets overlap, and the automatic network has the whole
allocation range. So subnets come from a block beside the range: 10.48.8.0/24 for what is allocated from
10.32.8.0/24. Each part of the range belongs to one network, so two subnets in such blocks never overlap.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from weave_cli.net.addresses import Cidr, Range, parse_cidr

#: Where private networks have most room. Docker takes its own subnets from the other private ranges.
_PRIVATE: Final = parse_cidr("10.0.0.0/8")
_FIRST_BLOCK: Final = parse_cidr("10.48.0.0/12")
_MAX_BLOCKS: Final = 16


@dataclass(frozen=True, slots=True)
class Placement:
    """allocated_from: the part of the range that belongs to a subnet outside it."""

    subnet: Cidr
    allocated_from: Cidr | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SubnetSurvey:
    """What other hosts say. free_blocks: those of `list_blocks` that overlap with no route of any host;
    earlier: hosts whose release knows no subnets outside the range.
    """

    free_blocks: tuple[Cidr, ...] = ()
    earlier: tuple[str, ...] = ()


def list_blocks(whole: Cidr) -> tuple[Cidr, ...]:
    """Blocks of private addresses, as large as the range and outside it; the same on all hosts."""
    if whole.prefix_len < _PRIVATE.prefix_len:
        return ()
    size, room = whole.network.size, _PRIVATE.network
    first = whole.network.end if whole.address in room else _FIRST_BLOCK.address
    start = first // size * size - room.start
    blocks = (
        Cidr(room.start + (start + at) % room.size, whole.prefix_len) for at in range(0, room.size, size)
    )
    return tuple(islice((one for one in blocks if one != whole), _MAX_BLOCKS))


def find_free_parts(whole: Cidr, prefix_len: int, seed: str, taken: Collection[Cidr]) -> Iterator[Cidr]:
    """Free parts of the range, in an order that depends on the seed: two hosts that choose at the same time
    hardly choose the same one.
    """
    if whole.prefix_len > prefix_len:
        return
    count, size = 1 << (prefix_len - whole.prefix_len), 1 << (32 - prefix_len)
    start = int.from_bytes(hashlib.sha256(seed.encode()).digest()[:4], "big")
    ranges = [one.network for one in taken]
    for number in range(count):
        part = Cidr(whole.network.start + (start + number) % count * size, prefix_len)
        if not any(part.network.overlaps(other) for other in ranges):
            yield part


def place_beside(
    whole: Cidr, blocks: Collection[Cidr], parts: Iterable[Cidr], subnets: Collection[Cidr]
) -> Placement | None:
    """The first of the parts with a counterpart in a block that overlaps with no subnet in use."""
    if not blocks:
        return None
    for part in parts:
        for block in blocks:
            subnet = Cidr(block.address + part.address - whole.address, part.prefix_len)
            if not overlaps_any(subnet, subnets):
                return Placement(subnet, part)
    return None


def overlaps_any(one: Cidr, others: Collection[Cidr]) -> bool:
    return any(one.network.overlaps(other.network) for other in others)


def contains(outer: Cidr, inner: Cidr) -> bool:
    part: Range = inner.network
    return outer.network.start <= part.start and part.end <= outer.network.end
