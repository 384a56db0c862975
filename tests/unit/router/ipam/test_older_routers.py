"""Rings of Weave Net routers before 1.6, which divide and donate by different rules.

In a mixed mesh, one router builds the first ring by its own rules and all others adopt it
(docs/protocol/addresses.md). We must therefore accept every ring that older routers build.
"""

from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from tests.unit.router.ipam.builders import entries
from tests.vectors.load import load
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.net.addresses import Cidr, Range, format_address, parse_address, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.messages import State, encode_state
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router.ipam.ring_merge import merge_rings

OLDER, REQUESTER = PeerName(0x7A0000000001), PeerName(0x7A0000000002)


def seeded(vector: dict[str, Any]) -> Ring:
    return Ring(
        parse_cidr(vector["range"]).network, entries(vector["entries"]), map(parse_peer_name, vector["seeds"])
    )


def receive_ring(peer: FakePeer, ring: Ring, source: PeerName) -> None:
    data = encode_state(State(now=int(peer.mesh.now), sender=source, ring=ring))

    def receive(allocator: Allocator) -> None:
        allocator.exchange.on_broadcast(source, data, peer.mesh.now)

    peer.do(receive)


@pytest.mark.parametrize(
    "vector", load("ring-seed-1.4")["vectors"], ids=lambda vector: f"{vector['range']}-{len(vector['peers'])}"
)
def test_ring_of_an_older_router_is_adopted_unchanged(vector: dict[str, Any]) -> None:
    ring = seeded(vector)
    mesh = FakeAllocatorMesh(1, whole=vector["range"])
    observer = mesh.add(0xFE, IpamInit(is_observer=True))
    waiting = observer.wait_for_ring()
    receive_ring(observer, ring, ring.entries[0].peer)
    assert waiting in observer.answers
    taken = observer.allocator.view().entries
    assert [(entry.token, entry.peer) for entry in taken] == [
        (entry.token, entry.peer) for entry in ring.entries
    ]
    assert sum(entry.size for entry in taken) == ring.whole.size
    # As a seed, our router allocates only from the ranges that this ring assigns to it.
    ours = ring.entries[-1].peer
    seed = mesh.add(ours & 0xFF)
    receive_ring(seed, ring, ring.entries[0].peer)
    seed.allocate("c")
    owned = [cidr.address for cidrs in seed.allocator.owned().values() for cidr in cidrs]
    # In the smallest ranges, its share is only the broadcast address, which is never allocated.
    is_usable = ring.entries[-1].token < ring.whole.end - 1
    assert [ring.owner_of(address) for address in owned] == ([ours] if is_usable else [])


@pytest.mark.parametrize("vector", load("space-donate-1.4")["vectors"], ids=lambda vector: vector["name"])
def test_donation_of_an_older_router_is_usable_at_once(vector: dict[str, Any]) -> None:
    mesh = FakeAllocatorMesh(1, whole="10.0.0.0/8")
    requester = mesh.add(2, IpamInit(is_observer=True))
    whole = mesh.range.network
    ring = Ring(whole, [Entry(token=whole.start, peer=OLDER)])
    donations = [step for step in vector["successive_requests"] if step.get("size")]
    for step in donations:
        donated = Range(parse_address(step["donated_start"]), parse_address(step["donated_end_exclusive"]))
        ring.grant(donated, REQUESTER, jump=1)
        receive_ring(requester, ring, OLDER)
        for address in {donated.start, donated.end - 1}:
            request = requester.claim(f"c{address}", f"{format_address(address)}/8")
            assert requester.answers[request] == Cidr(address, 8)
        # Our later updates merge into the donor's ring without taking anything from it.
        theirs = ring_of(requester, whole)
        ring = merge_rings(ring, theirs, OLDER, lambda _: True).ring
    owned = sum(part.size for part in ring.owned_by(REQUESTER))
    assert owned == sum(step["size"] for step in donations)


def ring_of(peer: FakePeer, whole: Range) -> Ring:
    """The ring according to this peer."""
    known = [
        Entry(token=entry.token, peer=entry.peer, version=entry.version)
        for entry in peer.allocator.view().entries
    ]
    return Ring(whole, known)
