"""Hosts whose addresses others have: after `weave rmpeer`, or restored from an old backup."""

from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakeJournal, FakePeer, copy_of
from weave_cli.net.addresses import Cidr
from weave_cli.router.ipam.allocator import InitialRing


def address_of(peer: FakePeer, request: int) -> Cidr:
    cidr = peer.answers[request]
    assert isinstance(cidr, Cidr), cidr
    return cidr


@pytest.fixture
def mesh() -> FakeAllocatorMesh:
    return FakeAllocatorMesh(1)


@pytest.fixture
def hosts(mesh: FakeAllocatorMesh) -> tuple[FakePeer, FakePeer]:
    seeds = InitialRing(seeds=(mesh.add(8).name, mesh.add(9).name))
    mesh.peers.clear()
    return mesh.add(8, seeds), mesh.add(9, seeds)


def remove_and_return(mesh: FakeAllocatorMesh, one: FakePeer, two: FakePeer) -> None:
    """Host two is away, is removed, and comes back."""
    mesh.gossip()
    mesh.cut([one], [two])
    assert one.take_over("host9") == 32
    mesh.cut()
    mesh.gossip()


def test_removed_host_gives_out_nothing_until_it_rejoins(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    one, two = hosts
    first, second = (address_of(two, two.allocate(ident)) for ident in ("first", "second"))
    remove_and_return(mesh, one, two)
    reason = "7a:00:00:00:00:08 (host8) has taken over addresses of this host: run 'weave rejoin' here"
    assert two.answers[two.allocate("third")] == two.answers[two.claim("third", "10.32.0.60/26")] == reason
    assert address_of(two, two.allocate("first")) == first, "it has that one"
    # Meanwhile the other host gives one of them to somebody else.
    one.claim("elsewhere", str(first))
    two.promised.clear()
    assert two.allocator.rejoin(mesh.now)
    assert two.allocator.why_not() is None and two.allocator.owned() == {}
    mesh.gossip()
    lost, kept = two.claim("first", str(first)), two.claim("second", str(second))
    mesh.deliver()
    assert "is owned by other peer" in str(two.answers[lost])
    assert address_of(two, kept) == second
    third = two.allocate("third")
    mesh.wait(10)
    assert address_of(two, third) not in (first, second)
    assert not two.allocator.rejoin(mesh.now), "nothing is wrong any more"
    mesh.check()


def test_removed_host_without_containers_needs_nobody(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    one, two = hosts
    two.allocate("only")
    remove_and_return(mesh, one, two)
    assert two.allocator.why_not() is not None
    two.delete("only")
    assert two.allocator.why_not() is None
    mesh.gossip()
    new = two.allocate("new")
    mesh.wait(10)
    assert address_of(two, new)
    mesh.check()


def test_removed_host_that_leaves_takes_nothing_along(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    one, two = hosts
    used = address_of(two, two.allocate("old"))
    remove_and_return(mesh, one, two)
    one.claim("new", str(used))
    two.promised.clear()
    mesh.problems.clear()
    two.leave()
    mesh.deliver()
    mesh.gossip()
    assert not [problem for problem in mesh.problems if problem.startswith("8 ")]
    assert address_of(one, one.claim("new", str(used))) == used


def test_old_backup_does_not_take_back_what_was_given_away(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    one, two = hosts
    old = address_of(two, two.claim("old", "10.32.0.60/26") or two.allocate("old"))
    backup = copy_of(two.journal.committed)
    two.delete("old")
    mesh.deliver()
    one.claim("new", str(old))
    mesh.deliver()
    two.journal = FakeJournal(
        committed=backup,
        owned={cidr.address: ("old", cidr, False) for cidr in backup.holdings["old"].cidrs},
    )
    two.promised.clear()
    two.gone.clear()
    two.start()
    mesh.gossip()
    assert "weave rejoin" in str(two.allocator.why_not())
    two.allocator.rejoin(mesh.now)
    mesh.gossip()
    again = two.claim("old", str(old))
    mesh.deliver()
    assert "is owned by other peer" in str(two.answers[again])
    mesh.check()
