from __future__ import annotations

from dataclasses import dataclass, field

from hypothesis import given, settings
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.free_space import FreeSpace, biggest_block, subtract_ranges
from weave_cli.router.ipam.ring import Entry, Ring, join_ranges
from weave_cli.router.ipam.ring_merge import merge_rings

WHOLE = Range(0x0A200000, 0x0A200040)
PEERS = [PeerName(0x7A0000000001 + number) for number in range(4)]
ADDRESSES = st.integers(WHOLE.start, WHOLE.end - 1)
#: A step: the peer, its action, and a number that selects the details.
STEPS = st.lists(
    st.tuples(st.sampled_from(PEERS), st.sampled_from("adgmx"), st.integers(0, 1 << 20)), max_size=60
)


def parts(draw: st.DrawFn) -> Range:
    ends = sorted({draw(ADDRESSES), draw(ADDRESSES) + 1})
    return Range(ends[0], ends[-1]) if ends[0] < ends[-1] else Range(ends[0], ends[0] + 1)


PARTS = st.composite(parts)()


def copy_of(ring: Ring) -> Ring:
    return Ring(ring.whole, ring.entries, ring.seeds)


@dataclass
class Owner:
    """A peer's ring and free space, kept consistent as the allocator does."""

    name: PeerName
    ring: Ring
    space: FreeSpace
    used: set[int] = field(default_factory=set)

    def has_allocations(self, part: Range) -> bool:
        return self.space.count_free(part) < part.size

    def merge(self, ring: Ring) -> None:
        merged = merge_rings(self.ring, ring, self.name, self.has_allocations).ring
        before, after = self.ring.owned_by(self.name), merged.owned_by(self.name)
        assert subtract_ranges(before, after) == [], "only we give our space away"
        self.ring = merged
        for part in subtract_ranges(after, before):
            self.space.give_back(part)
        self.report()

    def report(self) -> None:
        self.ring.report_free(self.name, self.space.count_free)
        self.ring.check()


class History:
    """Peers that share a range. Each changes only its own entries and merges the others' rings."""

    def __init__(self) -> None:
        self.owners: dict[PeerName, Owner] = {}
        for name in PEERS:
            ring = Ring(WHOLE)
            ring.seed(PEERS)
            self.owners[name] = Owner(name, ring, FreeSpace(ring.owned_by(name)))
        self.rings: list[Ring] = [copy_of(ring) for ring in [self.owners[PEERS[0]].ring]]

    def do(self, name: PeerName, action: str, number: int) -> None:
        owner = self.owners[name]
        other = self.owners[PEERS[number % len(PEERS)]]
        match action:
            case "a":
                address = owner.space.next_free(WHOLE)
                if address is not None:
                    owner.space.take(Range(address, address + 1))
                    assert not any(address in peer.used for peer in self.owners.values())
                    owner.used.add(address)
            case "d" if owner.used:
                address = sorted(owner.used)[number % len(owner.used)]
                owner.used.remove(address)
                owner.space.give_back(Range(address, address + 1))
            case "g" if other is not owner:
                donation = owner.space.choose_donation(WHOLE)
                if donation is not None:
                    owner.space.take(donation)
                    owner.ring.grant(donation, other.name)
            case "m":
                owner.merge(copy_of(other.ring))
            case "x":  # a long-delayed message
                owner.merge(copy_of(self.rings[number % len(self.rings)]))
        owner.report()
        self.rings.append(copy_of(owner.ring))


def run(steps: list[tuple[PeerName, str, int]]) -> History:
    history = History()
    for step in steps:
        history.do(*step)
    return history


@settings(max_examples=120, deadline=None)
@given(steps=STEPS)
def test_no_space_is_lost_or_owned_twice(steps: list[tuple[PeerName, str, int]]) -> None:
    history = run(steps)
    for _ in PEERS:
        for receiver in history.owners.values():
            for sender in history.owners.values():
                receiver.merge(copy_of(sender.ring))
    rings = [owner.ring for owner in history.owners.values()]
    assert [[(entry.token, entry.peer) for entry in ring.entries] for ring in rings] == [
        [(entry.token, entry.peer) for entry in rings[0].entries]
    ] * len(PEERS)
    everything = [
        part
        for owner in history.owners.values()
        for part in (*owner.space.free_in(WHOLE), *(Range(address, address + 1) for address in owner.used))
    ]
    assert sum(part.size for part in everything) == WHOLE.size
    assert join_ranges(sorted(everything)) == [WHOLE]


@settings(max_examples=120, deadline=None)
@given(steps=STEPS, first=st.integers(0, 1 << 20), second=st.integers(0, 1 << 20))
def test_merge_is_commutative_and_idempotent(
    steps: list[tuple[PeerName, str, int]], first: int, second: int
) -> None:
    rings = run(steps).rings
    left, right = rings[first % len(rings)], rings[second % len(rings)]
    observer = PeerName(0x7A00000000FF)

    def merge(ours: Ring, theirs: Ring) -> Ring:
        return merge_rings(ours, theirs, observer, lambda part: False).ring

    both = merge(left, right)
    assert both == merge(right, left)
    assert merge(both, left) == merge(both, right) == both
    assert not merge_rings(both, left, observer, lambda part: False).updated
    assert left == copy_of(left), "merging changes neither"


@settings(max_examples=120, deadline=None)
@given(steps=STEPS, chosen=st.lists(st.integers(0, 1 << 20), min_size=3, max_size=3))
def test_merge_is_associative(steps: list[tuple[PeerName, str, int]], chosen: list[int]) -> None:
    rings = run(steps).rings
    first, second, third = (rings[number % len(rings)] for number in chosen)

    def merge(ours: Ring, theirs: Ring) -> Ring:
        return merge_rings(ours, theirs, PeerName(0x7A00000000FF), lambda part: False).ring

    assert (
        merge(merge(first, second), third)
        == merge(first, merge(second, third))
        == merge(merge(third, first), second)
    )


@settings(max_examples=200, deadline=None)
@given(free=st.lists(PARTS, max_size=6), taken=st.lists(ADDRESSES, max_size=20), wanted=PARTS)
def test_space_agrees_with_a_plain_set(free: list[Range], taken: list[int], wanted: Range) -> None:
    space = FreeSpace(free)
    model = {address for part in free for address in range(part.start, part.end)}
    for address in taken:
        assert space.count_free(Range(address, address + 1)) == (address in model)
        if address in model:
            space.take(Range(address, address + 1))
            model.remove(address)
    left = sorted(address for address in model if address in wanted)
    assert space.count_free(wanted) == len(left)
    assert space.next_free(wanted) == (left[0] if left else None)
    released = []
    for address in taken:
        if address not in model:
            reuse_last = address % 2 == 0
            space.give_back(Range(address, address + 1), reuse_last=reuse_last)
            model.add(address)
            if reuse_last:
                released.append(address)
    for address in (
        *(address for address in sorted(model) if address in wanted and address not in released),
        *(address for address in released if address in wanted),
    ):
        assert space.next_free(wanted) == address
        space.take(Range(address, address + 1))
        model.remove(address)
    assert space.next_free(wanted) is None
    assert list(space.free_in(WHOLE)) == join_ranges(Range(address, address + 1) for address in sorted(model))


@settings(max_examples=200, deadline=None)
@given(free=st.lists(PARTS, max_size=6), wanted=PARTS)
def test_donation_is_free_within_the_request_and_at_most_half(free: list[Range], wanted: Range) -> None:
    space = FreeSpace(free)
    donation = space.choose_donation(wanted)
    available = space.count_free(wanted)
    assert (donation is None) == (available == 0)
    if donation is not None:
        assert wanted.start <= donation.start < donation.end <= wanted.end
        assert space.count_free(donation) == donation.size
        assert donation.size <= (available + 1) // 2


@settings(max_examples=200, deadline=None)
@given(part=PARTS)
def test_biggest_block_is_aligned_and_no_bigger_one_fits(part: Range) -> None:
    block = biggest_block(part)
    assert part.start <= block.start < block.end <= part.end
    assert block.size & (block.size - 1) == 0
    assert block.start % block.size == 0
    twice = block.size * 2
    assert -(-part.start // twice) * twice + twice > part.end


@settings(max_examples=200, deadline=None)
@given(whole=st.lists(PARTS, max_size=5), cut=st.lists(PARTS, max_size=5))
def test_subtract_ranges_matches_set_difference(whole: list[Range], cut: list[Range]) -> None:
    left = subtract_ranges(join_ranges(sorted(whole)), sorted(cut))

    def members(ranges: list[Range]) -> set[int]:
        return {address for part in ranges for address in range(part.start, part.end)}

    assert members(left) == members(whole) - members(cut)


def test_free_space_is_stored_as_ranges() -> None:
    whole = Range(0x0A200000, 0x0A300000)
    space = FreeSpace([whole])
    for _ in range(100):
        address = space.next_free(whole)
        assert address is not None
        space.take(Range(address, address + 1))
    assert list(space.free_in(whole)) == [Range(whole.start + 100, whole.end)]


@given(
    entries=st.lists(
        st.tuples(ADDRESSES, st.sampled_from(PEERS)), min_size=1, max_size=8, unique_by=lambda e: e[0]
    )
)
def test_every_address_of_a_ring_has_one_owner(entries: list[tuple[int, PeerName]]) -> None:
    ring = Ring(WHOLE, [Entry(token=token, peer=peer) for token, peer in sorted(entries)])
    for address in range(WHOLE.start, WHOLE.end):
        owners = [peer for peer in ring.owners() if any(address in part for part in ring.owned_by(peer))]
        assert owners == [ring.owner_of(address)]
    assert sum(ring.size_of(index) for index in range(len(ring.entries))) == WHOLE.size
