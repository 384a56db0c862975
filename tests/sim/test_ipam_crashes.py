"""Crash a peer at every journal call: no granted address may be lost."""

from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer, copy_of
from weave_cli.base.peer_names import PeerName
from weave_cli.net.ipam_init import IpamInit

pytestmark = pytest.mark.sim


def start() -> tuple[FakeAllocatorMesh, FakePeer, FakePeer, FakePeer]:
    """Three hosts, of which the first owns the whole range."""
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/27")
    host1 = mesh.add(1)
    host1.wait_for_ring()
    host2, host3 = mesh.add(2), mesh.add(3)
    mesh.gossip()
    return mesh, host1, host2, host3


def run_scenario(mesh: FakeAllocatorMesh, host1: FakePeer, host2: FakePeer, host3: FakePeer) -> None:
    """Every kind of change to the journal: allocations, donations, claims, releases and a takeover."""
    for ident in ("a", "b"):
        for peer in (host1, host2, host3):
            peer.allocate(f"{ident}{peer.number}")
            mesh.deliver()
    host2.claim("claimed", "10.32.0.9/27")
    host3.claim("outside", "192.168.0.1/24")
    mesh.deliver()
    if "a1" in host1.allocator.owned():
        host1.delete("a1")
    for count in range(14):
        host2.allocate(f"many{count}")
    mesh.wait(12)
    del mesh.peers[host3.name]
    host2.take_over("host3")
    mesh.wait(6)
    host1.allocate("last")
    mesh.wait(6)
    mesh.gossip()


def calls_of(index: int) -> int:
    mesh, *peers = start()
    first = peers[index].journal.calls
    run_scenario(mesh, peers[0], peers[1], peers[2])
    return peers[index].journal.calls - first


@pytest.mark.parametrize("index", [0, 1, 2])
def test_crash_at_any_journal_call_loses_no_granted_address(index: int) -> None:
    points = calls_of(index)
    assert points > 8
    for point in range(1, points + 1):
        mesh, *peers = start()
        victim = peers[index]
        victim.journal.crash_at = victim.journal.calls + point
        run_scenario(mesh, peers[0], peers[1], peers[2])
        # The user removed the third peer; the remaining ones must be consistent.
        mesh.check()
        assert victim.crashes == 1
        assert mesh.errors == []


def restore_old_journal(*, used: int) -> tuple[FakeAllocatorMesh, FakePeer, FakePeer]:
    """The first of two owners restarts with a journal from before it granted space to a third host.

    It allocates `used` addresses before it reconnects.
    """
    mesh = FakeAllocatorMesh(1)
    names = (PeerName(0x7A0000000001), PeerName(0x7A0000000002))
    host1, host2, host3 = (
        mesh.add(1, IpamInit(seeds=names)),
        mesh.add(2, IpamInit(seeds=names)),
        mesh.add(3),
    )
    mesh.gossip()
    old = copy_of(host1.journal.committed)
    mesh.cut([host1, host3], [host2])
    host3.allocate("theirs")
    mesh.deliver()
    assert host3.allocator.owned()
    mesh.cut([host1], [host2, host3])
    host1.journal.committed = old
    host1.start()
    for count in range(used):
        host1.allocate(f"c{count}")
    mesh.deliver()
    mesh.cut()
    mesh.gossip()
    return mesh, host1, host3


def test_journal_from_before_a_grant_yields_where_nothing_is_used() -> None:
    mesh, host1, host3 = restore_old_journal(used=3)
    assert {entry.peer for entry in host1.allocator.view().entries} > {host3.name}
    # Until it learned of the grant, it advertised more free space than it owned.
    mesh.gossip()
    mesh.errors.clear()
    for count in range(30):
        host1.allocate(f"late{count}")
    mesh.wait(20)
    mesh.check()
    assert mesh.errors == []


def test_journal_from_before_a_grant_causes_a_visible_conflict_where_addresses_are_used() -> None:
    mesh, host1, host3 = restore_old_journal(used=25)
    assert any("which I think I own" in error for error in mesh.errors)
    before = host1.allocator.owned(), host3.allocator.owned()
    mesh.gossip()
    assert (host1.allocator.owned(), host3.allocator.owned()) == before, "neither peer drops addresses"
