"""Ten allocators under delay, loss, partitions and crashes: no address is duplicated or lost."""

from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from tests.sim.seeds import with_seeds
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipam_init import IpamInit

pytestmark = pytest.mark.sim

PEERS = 10
USABLE = 62  # of the /26


def converge(mesh: FakeAllocatorMesh) -> None:
    """End all faults and let the gossip converge."""
    mesh.cut()
    mesh.loss = 0.0
    for _ in range(3):
        mesh.gossip()
        mesh.wait(11)


def owners(peer: FakePeer) -> list[tuple[int, PeerName]]:
    return [(entry.token, entry.peer) for entry in peer.allocator.view().entries]


def elect(mesh: FakeAllocatorMesh) -> list[FakePeer]:
    """Start an election on all peers at once, under heavy loss, and wait until they agree on a ring."""
    peers = [mesh.add(number, IpamInit(peer_count=PEERS)) for number in range(1, PEERS + 1)]
    for peer in peers:
        peer.wait_for_ring()
    mesh.wait(20)
    if mesh.rng.random() < 0.5:
        mesh.rng.choice(peers).start()
    converge(mesh)
    assert owners(peers[0])
    assert all(owners(peer) == owners(peers[0]) for peer in peers)
    assert mesh.errors == []
    return peers


def take_step(mesh: FakeAllocatorMesh, peers: list[FakePeer], ident: str) -> None:
    peer = mesh.rng.choice(peers)
    owned = list(peer.allocator.owned())
    match mesh.rng.randrange(12):
        case 0 | 1 | 2 | 3:
            peer.allocate(ident)
        case 4 if owned:
            peer.delete(mesh.rng.choice(owned))
        case 5:
            peer.claim(ident, f"10.32.0.{mesh.rng.randrange(1, 63)}/26")
        case 6:
            peer.start()
        case 7:
            peer.journal.crash_at = peer.journal.calls + mesh.rng.randrange(1, 12)
        case 8:
            group = mesh.rng.sample(peers, mesh.rng.randrange(1, PEERS))
            mesh.cut(group, [other for other in peers if other not in group])
        case 9:
            mesh.cut()
        case 10:
            mesh.gossip()
        case _:
            mesh.wait(mesh.rng.random() * 8)


@with_seeds(range(50), usual=10)
def test_no_address_is_allocated_twice(seed: int) -> None:
    mesh = FakeAllocatorMesh(seed, loss=0.3, delay_s=2.0)
    peers = elect(mesh)
    mesh.loss = 0.2
    for step in range(40):
        take_step(mesh, peers, f"s{step}")
        mesh.check()
    for peer in peers:
        peer.journal.crash_at = None
    converge(mesh)
    mesh.check()
    assert all(owners(peer) == owners(peers[0]) for peer in peers), "rings differ"
    assert mesh.errors == [], "correct peers never conflict"


@pytest.mark.parametrize("seed", range(3))
def test_whole_range_can_be_allocated_from_any_peers(seed: int) -> None:
    mesh = FakeAllocatorMesh(seed, delay_s=0.1)
    peers = elect(mesh)
    numbers = [
        (peer, peer.allocate(f"c{count}")) for count in range(USABLE) for peer in [mesh.rng.choice(peers)]
    ]
    mesh.wait(200)
    cidrs = [peer.answers.get(number) for peer, number in numbers]
    assert all(isinstance(cidr, Cidr) for cidr in cidrs)
    assert len(set(cidrs)) == USABLE
    mesh.check()
    late = peers[0].allocate("late")
    mesh.wait(20)
    assert late not in peers[0].answers
    releaser, number = numbers[0]
    releaser.delete("c0")
    mesh.gossip()  # announces the free address
    mesh.wait(20)
    assert peers[0].answers[late] == releaser.answers[number]
