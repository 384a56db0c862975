"""Invariants of the allocator under any received messages (docs/protocol/addresses.md)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range, parse_address, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.messages import State, UnicastKind, decode_state, encode_range, encode_state
from weave_cli.router.ipam.ring import Entry, Ring

START = parse_address("10.32.0.0")
WHOLE = parse_cidr("10.32.0.0/26")
ONE, TWO, THREE = (PeerName(0x7A0000000000 + number) for number in (1, 2, 3))


def seeded(*names: PeerName) -> tuple[FakeAllocatorMesh, FakePeer, FakePeer]:
    """Two peers that start with a ring from the same seeds."""
    mesh = FakeAllocatorMesh(1)
    return mesh, mesh.add(1, IpamInit(seeds=names)), mesh.add(2, IpamInit(seeds=names))


def state_of(peer: FakePeer) -> State:
    """The state that the peer would gossip now."""
    return decode_state(peer.allocator.sender.encode_state(peer.mesh.now))


def ring_of(peer: FakePeer) -> Ring:
    ring = state_of(peer).ring
    assert ring is not None
    return ring


def receive_ring(peer: FakePeer, entries: list[Entry], *, source: PeerName = THREE) -> None:
    """Deliver a ring from another peer."""
    state = State(now=int(peer.mesh.now), sender=source, ring=Ring(WHOLE.network, entries))
    receive_bytes(peer, encode_state(state), source=source)


def receive_bytes(peer: FakePeer, data: bytes, *, source: PeerName = TWO) -> None:
    def receive(allocator: Allocator) -> None:
        allocator.exchange.on_broadcast(source, data, peer.mesh.now)

    peer.do(receive)


def in_flight(mesh: FakeAllocatorMesh) -> list[tuple[PeerName, bytes]]:
    """Remove the messages in flight and return them with their destinations."""
    messages = [(to, data) for _, _, _, to, _, data in sorted(mesh._flight)]
    mesh._flight.clear()
    return messages


def check_free_counts(peer: FakePeer) -> None:
    """Free counts must be exact: a Go router closes the connection if one is too high."""
    ring = ring_of(peer)
    ring.check()
    used = [cidr.address for cidrs in peer.allocator.owned().values() for cidr in cidrs]
    for index, entry in enumerate(ring.entries):
        if entry.peer == peer.name:
            in_use = sum(address in part for part in ring.ranges_of(index) for address in used)
            assert entry.free == ring.size_of(index) - in_use


# Before a ring exists


def test_voters_send_an_empty_election_and_observers_none() -> None:
    mesh = FakeAllocatorMesh(1)
    elector, observer = mesh.add(1, IpamInit(peer_count=2)), mesh.add(2, IpamInit(is_observer=True))
    assert (state_of(elector).paxos, state_of(elector).ring) == ({}, None)
    assert (state_of(observer).paxos, state_of(observer).ring) == (None, None)


def test_no_election_state_is_sent_once_a_ring_exists() -> None:
    mesh, host1, _ = seeded(ONE, TWO)
    observer = mesh.add(3, IpamInit(is_observer=True))
    mesh.gossip()
    assert state_of(host1).paxos is None
    assert state_of(observer).paxos is None
    assert ring_of(observer).entries == ring_of(host1).entries


def test_request_by_periodic_gossip_starts_no_election() -> None:
    # Periodic gossip identifies only the neighbour, not the requester.
    mesh = FakeAllocatorMesh(1)
    elector, observer = mesh.add(1, IpamInit(peer_count=1)), mesh.add(2, IpamInit(is_observer=True))
    elector.do(
        lambda allocator: allocator.exchange.on_gossip(
            observer.allocator.sender.encode_state(mesh.now), mesh.now
        )
    )
    assert state_of(elector).ring is None


# Claims


# Received rings


def test_own_state_that_comes_back_changes_nothing() -> None:
    mesh, host1, host2 = seeded(ONE, TWO)
    old = host1.allocator.sender.encode_state(mesh.now)
    host1.allocate("c1")
    for echo in (old, host1.allocator.sender.encode_state(mesh.now)):
        before = ring_of(host1)
        receive_bytes(host1, echo)
        assert ring_of(host1) == before
    check_free_counts(host1)
    assert host1.allocator.owned() == {"c1": [parse_cidr("10.32.0.1/26")]}
    assert host2.allocator.owned() == {}


def test_newer_version_of_our_own_entry_is_overridden() -> None:
    _, host1, _ = seeded(ONE, TWO)
    host1.allocate("c1")
    own, other = ring_of(host1).entries
    receive_ring(host1, [replace(own, version=own.version + 7, free=3), other])
    entry = ring_of(host1).entries[0]
    assert entry.version > own.version + 7
    check_free_counts(host1)


def test_granted_space_is_used_at_once_and_excludes_addresses_in_use() -> None:
    mesh, host1, host2 = seeded(TWO)
    waiting = host1.allocate("c1")
    receive_ring(
        host1, [Entry(token=START, peer=ONE, version=1, free=8), Entry(token=START + 8, peer=TWO, free=56)]
    )
    assert host1.allocator.owned() == {"c1": [parse_cidr("10.32.0.1/26")]}
    receive_ring(
        host1,
        [
            ring_of(host1).entries[0],
            Entry(token=START + 8, peer=ONE, version=1, free=8),
            Entry(token=START + 16, peer=TWO, free=48),
        ],
    )
    check_free_counts(host1)
    mesh.deliver()
    assert waiting in host1.answers
    assert host2.allocator.owned() == {}


def test_unused_space_is_yielded_and_no_longer_allocated() -> None:
    _, host1, _ = seeded(ONE, TWO)
    host1.allocate("c1")
    own, other = ring_of(host1).entries
    receive_ring(host1, [replace(own, free=15), Entry(token=START + 16, peer=THREE, free=16), other])
    check_free_counts(host1)
    for count in range(20):
        host1.allocate(f"more{count}")
    given = [cidr.address for cidrs in host1.allocator.owned().values() for cidr in cidrs]
    assert all(address in Range(START, START + 16) for address in given)
    check_free_counts(host1)


@pytest.mark.parametrize("token", [0, 1, 5])
def test_ring_that_takes_used_space_is_refused_and_changes_nothing(token: int) -> None:
    _, host1, _ = seeded(ONE, TWO)
    for count in range(8):
        host1.allocate(f"c{count}")
    own, other = ring_of(host1).entries
    taken = Entry(token=START + token, peer=THREE, version=99, free=1)
    before, allocations = ring_of(host1), host1.allocator.owned()
    with pytest.raises(RemoteProtocolError):
        receive_ring(host1, [*([replace(own, free=0)] if token else []), taken, other])
    assert (ring_of(host1), host1.allocator.owned()) == (before, allocations)
    check_free_counts(host1)


@pytest.mark.parametrize("free", [33, 1 << 31])
def test_ring_with_too_much_free_space_is_refused(free: int) -> None:
    _, host1, _ = seeded(ONE, TWO)
    before = ring_of(host1)
    with pytest.raises(RemoteProtocolError, match="reporting too much free space"):
        receive_ring(host1, [before.entries[0], replace(before.entries[1], version=5, free=free)])
    assert ring_of(host1) == before


# Donations


def test_free_counts_are_always_exact() -> None:
    mesh = FakeAllocatorMesh(3)
    peers = [mesh.add(number, IpamInit(seeds=(ONE, TWO))) for number in (1, 2, 3)]
    for step in range(150):
        peer = mesh.rng.choice(peers)
        owners = list(peer.allocator.owned())
        if owners and mesh.rng.random() < 0.4:
            peer.delete(mesh.rng.choice(owners))
        else:
            peer.allocate(f"c{step}")
        check_free_counts(peer)
        mesh.deliver()
        for other in peers:
            check_free_counts(other)
    assert mesh.errors == []


def test_donor_sends_its_ring_even_after_a_denial() -> None:
    mesh, host1, host2 = seeded(ONE, TWO)
    for count in range(31):
        host1.allocate(f"c{count}")
    mesh.deliver()
    host2.claim("x", "10.32.0.5/26")
    ((to, request),) = in_flight(mesh)
    assert to == ONE
    host1.do(lambda donor: donor.exchange.on_unicast(TWO, request, mesh.now))
    assert [(to, data[0]) for to, data in in_flight(mesh)] == [(TWO, 2), (TWO, 1)]


def test_space_request_before_a_ring_exists_is_ignored() -> None:
    mesh, _, host2 = seeded(TWO)
    ringless = mesh.add(3, IpamInit(peer_count=5))
    ringless.claim("x", "10.32.0.5/26")
    in_flight(mesh)
    ringless.do(lambda allocator: allocator.exchange.on_unicast(TWO, b"\0" + encode_range_of(1), mesh.now))
    assert in_flight(mesh) == []
    assert host2.allocator.owned() == {}


def encode_range_of(offset: int) -> bytes:
    return encode_range(Range(START + offset, START + offset + 1))


# Leaving and taking over


def test_leaving_cancels_each_request_once() -> None:
    mesh = FakeAllocatorMesh(1)
    peer = mesh.add(1, IpamInit(peer_count=2))
    numbers = [
        peer.allocate("c1"),
        peer.claim("c2", "10.32.0.5/26"),
        peer.wait_for_ring(),
    ]
    early = peer.claim("c3", "10.32.0.6/26", early=True)
    peer.leave()
    numbers += [
        peer.allocate("late"),
        peer.claim("late", "10.32.0.7/26", early=True),
        peer.wait_for_ring(),
    ]
    assert peer.answers == dict.fromkeys(numbers, "cancelled") | {early: parse_cidr("10.32.0.6/26")}


def test_peer_that_left_gives_nothing_away_and_takes_nothing() -> None:
    mesh, host1, host2 = seeded(ONE, TWO)
    host1.leave()
    mesh.deliver()
    assert {entry.peer for entry in ring_of(host2).entries} == {TWO}
    assert host1.take_over("host2") == 0
    host1.do(lambda allocator: allocator.exchange.on_unicast(TWO, b"\0" + encode_range_of(1), mesh.now))
    assert {entry.peer for entry in ring_of(host1).entries} == {TWO}
    check_free_counts(host2)


def test_a_grant_that_crosses_the_handover_is_handed_over_too() -> None:
    mesh, host1, host2 = seeded(ONE, TWO)
    host1.leave()
    host2.do(
        lambda allocator: allocator.exchange.on_unicast(ONE, b"\0" + encode_range(WHOLE.network), mesh.now)
    )
    assert ring_of(host2).owned_by(ONE) != ring_of(seeded(ONE, TWO)[2]).owned_by(ONE)
    mesh.deliver()
    assert {entry.peer for entry in ring_of(host2).entries} == {TWO}
    check_free_counts(host2)


def test_range_of_a_dead_peer_is_taken_over_with_versions_that_win() -> None:
    mesh, host1, host2 = seeded(ONE, TWO)
    host2.allocate("c1")
    mesh.gossip()
    before = ring_of(host1).entries[1]
    del mesh.peers[TWO]
    assert host1.take_over("host2") == 32
    after = ring_of(host1).entries[1]
    assert (after.peer, after.version > before.version + 99, after.free) == (ONE, True, 32)
    check_free_counts(host1)
    assert host1.take_over("host1") == 0
    assert host1.take_over("7a::9") == 0
    host1.start()
    assert {entry.peer for entry in ring_of(host1).entries} == {ONE}


def test_own_space_request_that_comes_back_changes_nothing() -> None:
    mesh, one, _ = seeded(ONE, TWO)
    before = state_of(one)
    one.allocator.exchange.on_unicast(
        ONE, bytes([UnicastKind.SPACE_REQUEST]) + encode_range(WHOLE.network), mesh.now
    )
    assert state_of(one) == before


def test_nickname_of_an_absent_peer_is_dropped_once_it_owns_nothing() -> None:
    mesh, one, two = seeded(ONE, TWO, THREE)
    one.allocator.peers.learn_nicknames({THREE: "host3"})
    two.take_over("7a:00:00:00:00:03")
    mesh.deliver()
    assert state_of(one).nicknames.keys() == {ONE, TWO}
