"""The ring: which peer owns which part of the address range. See docs/protocol/addresses.md#the-ring.

An entry owns the addresses from its token up to the next token; the last entry wraps around. Only the owner
or its heir changes an entry, and raises the version each time. ring_merge.py applies other peers' changes.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.addresses import Cidr, Range, format_address

#: Added to a version when a peer takes over an entry of another, so that it wins over all older updates.
TAKEOVER_VERSION_JUMP: Final = 100
#: The journal stores the versions of our own entries up to this far ahead, which saves writes. This must stay
#: far below TAKEOVER_VERSION_JUMP, or a peer that returns after a takeover would win.
VERSIONS_AHEAD: Final = 20
#: Added to a version with each grant. It exceeds VERSIONS_AHEAD, so that an old backup of the journal cannot
#: take space back from a peer that has received it since.
GRANT_VERSION_JUMP: Final = VERSIONS_AHEAD + 1
_MAX_VERSION: Final = (1 << 32) - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A part of the ring, which begins at `token` and belongs to `peer`.

    free: the number of free addresses that the owner last reported; at most the size of the entry.
    """

    token: int
    peer: PeerName
    version: int = 0
    free: int = 0


@dataclass(slots=True)
class Holding:
    """What one peer has in a part of the range, counting only its entries with free addresses.

    max_free: how many of their free addresses can be inside that part; the entries may extend beyond it.
    """

    parts: list[Range] = field(default_factory=list)
    max_free: int = 0


class Ring:
    """How `whole` is divided among peers; empty until the first division."""

    def __init__(self, whole: Range, entries: Iterable[Entry] = (), seeds: Iterable[PeerName] = ()) -> None:
        self.whole = whole
        self.entries: list[Entry] = list(entries)
        self.seeds: tuple[PeerName, ...] = tuple(seeds)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Ring):
            return NotImplemented
        return (self.whole, self.entries, self.seeds) == (other.whole, other.entries, other.seeds)

    # Queries

    @property
    def is_empty(self) -> bool:
        return not self.entries

    def size_of(self, index: int) -> int:
        return self._count_between(self.entries[index].token, self._next_token(index))

    def ranges_of(self, index: int) -> list[Range]:
        """The addresses of an entry: one range, or two if it wraps around."""
        start = self.entries[index].token
        end = start + self.size_of(index)
        if end <= self.whole.end:
            return [Range(start, end)]
        wrapped = Range(self.whole.start, self.whole.start + end - self.whole.end)
        return [Range(start, self.whole.end), wrapped]

    def owned_by(self, peer: PeerName) -> list[Range]:
        """All ranges of a peer, ascending, adjacent ones joined."""
        return join_ranges(sorted(part for index in self._indexes_of(peer) for part in self.ranges_of(index)))

    def owner_of(self, address: int) -> PeerName | None:
        """Return the peer that owns an address; None for an empty ring or an address outside the range."""
        if not self.entries or address not in self.whole:
            return None
        return self.entries[self._index_at(address)].peer

    def owners(self) -> list[PeerName]:
        """Each owner once, in ring order."""
        return list(dict.fromkeys(entry.peer for entry in self.entries))

    def count_used(self) -> Counter[PeerName]:
        """The number of addresses in use on each owner, as it last reported."""
        used: Counter[PeerName] = Counter()
        for index, entry in enumerate(self.entries):
            if entry.peer != UNKNOWN_PEER:
                used[entry.peer] += self.size_of(index) - entry.free
        return used

    def is_rival(self, other: Ring) -> bool:
        """Whether both rings divide the same range, but come from separate first divisions."""
        return self.whole == other.whole and bool(self.seeds and other.seeds) and self.seeds != other.seeds

    def donors_for(self, wanted: Range, us: PeerName) -> dict[PeerName, int]:
        """Other owners with free addresses in entries that overlap a range, and how many they have."""
        donors: Counter[PeerName] = Counter()
        for index, entry in enumerate(self.entries):
            if entry.peer != us and entry.free and any(map(wanted.overlaps, self.ranges_of(index))):
                donors[entry.peer] += entry.free
        return donors

    def survey(self, area: Iterable[Range]) -> defaultdict[PeerName, Holding]:
        """Find the peers that may have free addresses in these ascending ranges."""
        overlaps: Counter[Entry] = Counter()
        holdings: defaultdict[PeerName, Holding] = defaultdict(Holding)
        for part in area:
            for entry, overlap in self.split(part):
                if entry.free and entry.peer != UNKNOWN_PEER:
                    overlaps[entry] += overlap.size
                    holdings[entry.peer].parts.append(overlap)
        for entry, size in overlaps.items():
            holdings[entry.peer].max_free += min(entry.free, size)
        return holdings

    def split(self, part: Range) -> Iterator[tuple[Entry, Range]]:
        """Yield the entries that overlap a range, each with the overlap."""
        start = max(part.start, self.whole.start)
        limit = min(part.end, self.whole.end)
        while self.entries and start < limit:
            index = self._index_at(start)
            next_token = self._next_token(index)
            end = min(next_token, limit) if next_token > start else limit
            yield self.entries[index], Range(start, end)
            start = end

    def lacks(self, change: Ring) -> bool:
        """Whether this ring is divided, and older than any of the entries of a change to it."""
        versions = {entry.token: entry.version for entry in self.entries}
        is_applicable = bool(versions) and change.whole == self.whole and not self.is_rival(change)
        return is_applicable and any(
            entry.version > versions.get(entry.token, -1) for entry in change.entries
        )

    def check(self) -> None:
        """Raise RemoteProtocolError if the ring is inconsistent."""
        for before, after in pairwise(self.entries):
            if before.token == after.token:
                raise RemoteProtocolError("Token appears twice in ring")
            if before.token > after.token:
                raise RemoteProtocolError("Ring not sorted")
        if any(entry.token not in self.whole for entry in self.entries):
            raise RemoteProtocolError("Token is out of range")
        for index, entry in enumerate(self.entries):
            if entry.free > (size := self.size_of(index)):
                span = f"{format_address(entry.token)}-{format_address(self._next_token(index))}"
                raise RemoteProtocolError(
                    f"Entry {span} reporting too much free space: {entry.free} > {size}"
                )

    # Changes

    def seed(self, names: Iterable[PeerName]) -> None:
        """Divide the range for the first time, by repeated halving. All peers compute the same result."""
        self.seeds = tuple(sorted(set(names)))
        self.entries = list(_divide(self.whole, self.seeds))

    def grant(self, granted: Range, to: PeerName, *, jump: int = GRANT_VERSION_JUMP) -> None:
        """Give a range that is entirely ours to another peer. Go routers raise versions by 1 only."""
        index = self._index_at(granted.start)
        first = self.entries[index]
        size = min(granted.size, self._count_between(granted.start, self._next_token(index)))
        if first.token == granted.start:
            self._change(index, peer=to, free=size, jump=jump)
        else:
            self._change(index, free=self._count_between(first.token, granted.start), jump=jump)
            index = self._insert(Entry(token=granted.start, peer=to, free=size))
        for later, entry in enumerate(self.entries[index + 1 :], index + 1):
            if entry.token >= granted.end:
                break
            self._change(later, peer=to, free=min(entry.free, granted.end - entry.token), jump=jump)
        self._end_grant(granted.end, first.peer)

    def _end_grant(self, end: int, owner: PeerName) -> None:
        """Ensure that the addresses after a grant stay with their owner."""
        end = self.whole.start if end == self.whole.end else end
        if self.entries[self._index_at(end)].token != end:
            index = self._insert(Entry(token=end, peer=owner))
            self.entries[index] = replace(self.entries[index], free=self.size_of(index))

    def transfer(self, giver: PeerName, heir: PeerName) -> list[Range]:
        """Transfer all entries of a peer to another peer; returns their ranges."""
        moved = self._indexes_of(giver)
        ranges = sorted(part for index in moved for part in self.ranges_of(index))
        for index in moved:
            self._change(index, peer=heir, free=self.entries[index].free, jump=TAKEOVER_VERSION_JUMP)
        return ranges

    def plan_transfer(self, giver: PeerName, heir: PeerName, jump: int) -> Ring | None:
        """The entries that `transfer` would change, as a ring to merge; None if there are none."""
        entries = [
            Entry(token=entry.token, peer=heir, version=later_version(entry.version, jump))
            for entry in self.entries
            if entry.peer == giver
        ]
        return Ring(self.whole, entries, self.seeds) if entries else None

    def report_free(self, us: PeerName, count_free: Callable[[Range], int]) -> bool:
        """Update the number of free addresses in our own entries; True if anything changed."""
        changed = False
        for index in self._indexes_of(us):
            free = sum(map(count_free, self.ranges_of(index)))
            if free != self.entries[index].free:
                self._change(index, free=free)
                changed = True
        return changed

    def count_use(self, address: int, change: int) -> None:
        """Adjust the free count for one address that was released (+1) or allocated (-1)."""
        index = self._index_at(address)
        self._change(index, free=self.entries[index].free + change)

    def _insert(self, entry: Entry) -> int:
        """Insert an entry in order; returns its index."""
        index = bisect_right(self.entries, entry.token, key=lambda other: other.token)
        self.entries.insert(index, entry)
        return index

    def _indexes_of(self, peer: PeerName) -> list[int]:
        return [index for index, entry in enumerate(self.entries) if entry.peer == peer]

    def _index_at(self, address: int) -> int:
        """The entry that owns an address; the last one also owns what precedes the first token."""
        return (bisect_right(self.entries, address, key=lambda entry: entry.token) - 1) % len(self.entries)

    def _next_token(self, index: int) -> int:
        return self.entries[(index + 1) % len(self.entries)].token

    def _count_between(self, start: int, end: int) -> int:
        """The number of addresses from start to end, wrapping around; all of them if both are equal."""
        return (end - start) % self.whole.size or self.whole.size

    def _change(self, index: int, *, free: int, peer: PeerName | None = None, jump: int = 1) -> None:
        entry = self.entries[index]
        owner = entry.peer if peer is None else peer
        version = later_version(entry.version, jump)
        self.entries[index] = replace(entry, peer=owner, free=free, version=version)


def later_version(version: int, jump: int = 1) -> int:
    """The version after a change, limited to what fits the field on the wire."""
    return min(version + jump, _MAX_VERSION)


def single_address(address: int) -> Range:
    return Range(address, address + 1)


def join_ranges(ranges: Iterable[Range]) -> list[Range]:
    joined: list[Range] = []
    for part in ranges:
        if joined and joined[-1].end >= part.start:
            joined[-1] = Range(joined[-1].start, max(joined[-1].end, part.end))
        else:
            joined.append(part)
    return joined


def as_cidr(whole: Range) -> str:
    """Format the range as a CIDR if it is one."""
    prefix_len = 32 - (whole.size.bit_length() - 1)
    cidr = Cidr(whole.start, prefix_len)
    return str(cidr) if cidr.network == whole else str(whole)


def _divide(part: Range, names: Sequence[PeerName]) -> Iterable[Entry]:
    if part.size <= 1 or len(names) == 1:
        yield Entry(token=part.start, peer=names[0], free=part.size)
        return
    middle = part.start + part.size // 2
    half = len(names) // 2
    yield from _divide(Range(part.start, middle), names[:half])
    yield from _divide(Range(middle + part.size % 2, part.end), names[half:])
