"""Hosts whose addresses belong to other peers: after `weave rmpeer`, or after restoring an old backup."""

from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakeJournal, FakePeer, copy_of
from weave_cli.net.addresses import Cidr
from weave_cli.net.ipam_init import IpamInit


def address_of(peer: FakePeer, request: int) -> Cidr:
    cidr = peer.answers[request]
    assert isinstance(cidr, Cidr), cidr
    return cidr


@pytest.fixture
def mesh() -> FakeAllocatorMesh:
    return FakeAllocatorMesh(1)


@pytest.fixture
def hosts(mesh: FakeAllocatorMesh) -> tuple[FakePeer, FakePeer]:
    seeds = IpamInit(seeds=(mesh.add(8).name, mesh.add(9).name))
    mesh.peers.clear()
    return mesh.add(8, seeds), mesh.add(9, seeds)


def remove_and_return(mesh: FakeAllocatorMesh, host1: FakePeer, host2: FakePeer) -> None:
    """The second host becomes unreachable, is removed, and returns."""
    mesh.gossip()
    mesh.cut([host1], [host2])
    assert host1.take_over("host9") == 32
    mesh.cut()
    mesh.gossip()


@pytest.mark.refrains("rejoin after a removal")
def test_removed_host_allocates_nothing_until_it_rejoins(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    host1, host2 = hosts
    first, second = (address_of(host2, host2.allocate(ident)) for ident in ("first", "second"))
    remove_and_return(mesh, host1, host2)
    reason = "host8 has taken over addresses of this host: run 'weave rejoin' here"
    assert (
        host2.answers[host2.allocate("third")]
        == host2.answers[host2.claim("third", "10.32.0.60/26")]
        == reason
    )
    assert address_of(host2, host2.allocate("first")) == first, "existing addresses are still returned"
    # Meanwhile the other host assigns one of them to another container.
    host1.claim("elsewhere", str(first))
    host2.promised.clear()
    assert host2.allocator.rejoin(mesh.now)
    assert host2.allocator.blocked_reason() is None and host2.allocator.owned() == {}
    mesh.gossip()
    lost, kept = host2.claim("first", str(first)), host2.claim("second", str(second))
    mesh.deliver()
    assert "is owned by other peer" in str(host2.answers[lost])
    assert address_of(host2, kept) == second
    third = host2.allocate("third")
    mesh.wait(10)
    assert address_of(host2, third) not in (first, second)
    assert not host2.allocator.rejoin(mesh.now), "the takeover is resolved"
    mesh.check()


def test_removed_host_without_containers_needs_no_rejoin(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    host1, host2 = hosts
    host2.allocate("only")
    remove_and_return(mesh, host1, host2)
    assert host2.allocator.blocked_reason() is not None
    host2.delete("only")
    assert host2.allocator.blocked_reason() is None
    mesh.gossip()
    new = host2.allocate("new")
    mesh.wait(10)
    assert address_of(host2, new)
    mesh.check()


def test_removed_host_that_leaves_hands_over_nothing(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    host1, host2 = hosts
    used = address_of(host2, host2.allocate("old"))
    remove_and_return(mesh, host1, host2)
    host1.claim("new", str(used))
    host2.promised.clear()
    mesh.errors.clear()
    host2.leave()
    mesh.deliver()
    mesh.gossip()
    assert not [error for error in mesh.errors if error.startswith("8 ")]
    assert address_of(host1, host1.claim("new", str(used))) == used


def test_old_backup_does_not_take_back_what_was_given_away(
    mesh: FakeAllocatorMesh, hosts: tuple[FakePeer, FakePeer]
) -> None:
    host1, host2 = hosts
    old = address_of(host2, host2.claim("old", "10.32.0.60/26") or host2.allocate("old"))
    backup = copy_of(host2.journal.committed)
    host2.delete("old")
    mesh.deliver()
    host1.claim("new", str(old))
    mesh.deliver()
    host2.journal = FakeJournal(
        committed=backup,
        owned={cidr.address: ("old", cidr, False) for cidr in backup.holdings["old"].cidrs},
    )
    host2.promised.clear()
    host2.gone.clear()
    host2.start()
    mesh.gossip()
    assert "weave rejoin" in str(host2.allocator.blocked_reason())
    host2.allocator.rejoin(mesh.now)
    mesh.gossip()
    again = host2.claim("old", str(old))
    mesh.deliver()
    assert "is owned by other peer" in str(host2.answers[again])
    mesh.check()
