from __future__ import annotations

from unittest.mock import Mock

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from weave_cli.base.errors import RemoteProtocolError, RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_address, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.address_pool import SavedState
from weave_cli.router.ipam.operations import PendingClaim


def one_peer(whole: str = "10.32.0.0/12") -> tuple[FakeAllocatorMesh, FakePeer]:
    mesh = FakeAllocatorMesh(1, whole=whole)
    return mesh, mesh.add(1)


def two_peers(whole: str = "10.32.0.0/26") -> tuple[FakeAllocatorMesh, FakePeer, FakePeer]:
    """The first peer owns the whole range, and the second has its ring."""
    mesh = FakeAllocatorMesh(1, whole=whole)
    host1 = mesh.add(1)
    host1.wait_for_ring()
    host2 = mesh.add(2)
    mesh.gossip()
    return mesh, host1, host2


def test_same_owner_gets_the_same_address_again() -> None:
    mesh, peer = one_peer()
    first, second = peer.allocate("c1"), peer.allocate("c1")
    mesh.deliver()
    assert peer.answers[first] == peer.answers[second]


def test_anonymous_owners_are_recorded_under_their_addresses() -> None:
    _, peer = one_peer()
    peer.allocate("_")
    peer.allocate("_")
    assert sorted(peer.allocator.owned()) == ["10.32.0.1", "10.32.0.2"]


def test_subnet_outside_the_range_is_refused() -> None:
    mesh, peer = one_peer()
    subnet = parse_cidr("192.168.0.0/24")
    number = peer.allocate("c", subnet)
    mesh.deliver()
    assert peer.answers[number] == "range 192.168.0.0/24 out of bounds: 10.32.0.0/12"


def test_first_and_last_address_of_a_subnet_are_never_allocated() -> None:
    mesh, peer = one_peer("10.32.0.0/30")
    numbers = [peer.allocate(f"c{count}") for count in range(3)]
    mesh.deliver()
    assert [peer.answers.get(number) for number in numbers] == [
        parse_cidr("10.32.0.1/30"),
        parse_cidr("10.32.0.2/30"),
        None,
    ]
    assert len(peer.allocator.view().pending_allocations) == 1


def test_released_address_goes_to_a_pending_request() -> None:
    mesh, peer = one_peer("10.32.0.0/30")
    peer.allocate("a")
    peer.allocate("b")
    waiting = peer.allocate("c")
    mesh.deliver()
    peer.delete("a")
    mesh.deliver()
    assert peer.answers[waiting] == parse_cidr("10.32.0.1/30")


def test_cancelled_request_gets_nothing() -> None:
    mesh, peer = one_peer("10.32.0.0/30")
    peer.allocate("a")
    peer.allocate("b")
    waiting = peer.allocate("c")
    peer.do(lambda allocator: allocator.cancel(waiting))
    peer.delete("a")
    mesh.deliver()
    assert waiting not in peer.answers
    assert "c" not in peer.allocator.owned()


def test_errors_name_address_and_owner() -> None:
    mesh, peer = one_peer()
    peer.allocate("c1")
    with pytest.raises(RouterError, match=r"^Unable to free: Free: address 10\.33\.1\.9 not found for c1$"):
        peer.allocator.free("c1", parse_address("10.33.1.9"), mesh.now)
    peer.allocator.delete("c1", mesh.now)
    with pytest.raises(RouterError, match=r"^Delete: no addresses for c1$"):
        peer.allocator.delete("c1", mesh.now)


def test_claim_responses_match_those_of_go_routers() -> None:
    mesh, peer = one_peer()
    cases = [
        ("c3", "10.32.0.77/12", parse_cidr("10.32.0.77/12")),
        ("c3", "10.32.0.77/12", parse_cidr("10.32.0.77/12")),
        ("c4", "10.32.0.77/12", "Unable to claim: address 10.32.0.77/12 is already owned by c3"),
        ("_", "10.32.0.77/12", parse_cidr("10.32.0.77/12")),
        ("c4", "192.168.9.9/24", parse_cidr("192.168.9.9/24")),
        ("c5", "192.168.9.9/24", "Unable to claim: address 192.168.9.9/24 already in use by c4"),
        ("_", "10.32.0.78/12", parse_cidr("10.32.0.78/12")),
        ("_", "10.32.0.78/12", parse_cidr("10.32.0.78/12")),
        ("c6", "10.32.0.78/12", "Unable to claim: address 10.32.0.78/12 already in use"),
    ]
    for ident, text, expected in cases:
        number = peer.claim(ident, text)
        mesh.deliver()
        assert peer.answers[number] == expected


def test_lookup_finds_the_addresses_of_an_owner_in_a_subnet() -> None:
    mesh, peer = one_peer()
    peer.allocate("c1")
    peer.claim("c1", "10.33.1.1/24")
    assert peer.allocator.lookup("c1", mesh.range) == [parse_cidr("10.32.0.1/12"), parse_cidr("10.33.1.1/24")]
    assert peer.allocator.lookup("c1", parse_cidr("10.33.1.0/24")) == [parse_cidr("10.33.1.1/24")]
    assert peer.allocator.lookup("c2", mesh.range) == []


def test_space_request_is_granted_half_the_range() -> None:
    mesh, host1, host2 = two_peers()
    number = host2.allocate("c1")
    mesh.deliver()
    assert host2.answers[number] == Cidr(parse_address("10.32.0.32"), 26)
    sizes = {entry.peer: entry.size for entry in host1.allocator.view().entries}
    assert sizes == {host1.name: 32, host2.name: 32}
    assert mesh.errors == []


def test_claim_of_an_address_in_use_elsewhere_is_denied() -> None:
    mesh, host1, host2 = two_peers()
    host1.allocate("a")
    number = host2.claim("b", "10.32.0.1/26")
    mesh.deliver()
    assert host2.answers[number] == (
        "Unable to claim: address 10.32.0.1/26 is owned by other peer 7a:00:00:00:00:01 (host1)"
    )


def test_claim_fails_if_the_owner_stays_unreachable_but_non_blocking_claim_succeeds() -> None:
    mesh, host1, host2 = two_peers()
    del mesh.peers[host1.name]
    blocking = host2.claim("a", "10.32.0.1/26")
    early = host2.claim("b", "10.32.0.2/26", early=True)
    mesh.deliver()
    assert host2.answers.get(early) == parse_cidr("10.32.0.2/26")
    assert blocking not in host2.answers
    for _ in range(6):
        mesh.wait(5)
    assert "is owned by other peer" in str(host2.answers[blocking])


def test_owner_that_is_in_the_mesh_is_not_taken_over() -> None:
    mesh, host1, host2 = two_peers()
    with pytest.raises(RouterError, match=r"^7a:00:00:00:00:01 \(host1\) is in the mesh, and its addresses"):
        host2.take_over("host1")
    assert {entry.peer for entry in host2.allocator.view().entries} == {host1.name}
    # A peer without ranges has nothing to lose.
    assert host1.take_over("host2") == 0
    mesh.cut([host1], [host2])
    with pytest.raises(RouterError, match="may be in use: a router runs at its address"):
        host2.allocator.departures.take_over("host1", mesh.now, find_refusal=lambda peer: "another password")
    assert host2.take_over("host1") == 64


@pytest.mark.parametrize("data", [b"", b"\x07", b"\x00", b"\x01garbage", b"\x02\xff"])
def test_bad_message_is_refused(data: bytes) -> None:
    mesh, peer = one_peer()
    with pytest.raises(RemoteProtocolError):
        peer.allocator.exchange.on_unicast(PeerName(9), data, mesh.now)


def test_claim_of_our_own_address_succeeds_after_losing_the_journal() -> None:
    """From the seeds alone the address appears to be another peer's, which first denies the request."""
    mesh = FakeAllocatorMesh(1)
    names = (PeerName(0x7A0000000001), PeerName(0x7A0000000002))
    host1, host2 = mesh.add(1, IpamInit(seeds=names)), mesh.add(2, IpamInit(seeds=names))
    number = host2.claim("c", "10.32.0.7/26")
    mesh.deliver()
    assert host2.answers[number] == parse_cidr("10.32.0.7/26")
    host2.journal.committed = SavedState()
    host2.start()
    again = host2.claim("c", "10.32.0.7/26")
    mesh.deliver()
    assert host2.answers[again] == parse_cidr("10.32.0.7/26")
    assert host1.allocator.owned() == {}
    mesh.check()


def test_waiting_requests_are_refused_when_the_host_turns_out_to_be_a_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/30")
    peer = mesh.add(1)
    peer.allocate("a")
    peer.allocate("b")
    waiting = peer.allocate("c")
    mesh.deliver()
    monkeypatch.setattr(peer.allocator, "_refusal", lambda: "this host is a copy")
    peer.delete("a")
    mesh.deliver()
    assert peer.answers[waiting] == "this host is a copy"


def test_available_ranges_are_the_free_ends_of_reachable_owners() -> None:
    mesh, host1, host2 = two_peers()
    host1.allocate("c1")
    mesh.gossip()
    whole = mesh.range.network
    assert host2.allocator.peers.list_available() == [Range(whole.start + 1, whole.end)]
    host2.allocator.peers.silent = frozenset({host1.name})
    assert host2.allocator.peers.list_available() == []


def test_a_request_that_loses_against_a_planned_grant_is_not_denied() -> None:
    mesh, host1, host2 = two_peers()
    host1.allocate("c1")
    used, free = (Range(mesh.range.address + offset, mesh.range.address + offset + 1) for offset in (1, 2))
    host1.allocator.sender.respond = Mock()
    requests = [(PeerName(9), free), (host2.name, free), (host2.name, used)]
    assert host1.allocator.plan_grants(requests, 1000, mesh.now)
    host1.allocator.sender.respond.assert_called_once_with(host2.name, [used], mesh.now)


def test_unreachable_owners_are_named_only_if_they_keep_a_request_waiting() -> None:
    mesh, host1, host2 = two_peers()
    assert host2.allocator.list_unreachable_owners(mesh.range) == []
    mesh.cut([host1], [host2])
    for subnet in (mesh.range, parse_cidr("10.32.0.5/32")):
        assert host2.allocator.list_unreachable_owners(subnet) == ["host1"]
    host2.allocator.wait.wait_for_peer(mesh.now + 60)
    assert host2.allocator.list_unreachable_owners(mesh.range) == []


def test_another_host_can_claim_the_address_of_a_stopped_container() -> None:
    mesh, host1, host2 = two_peers()
    cidr = parse_cidr("10.32.0.5/26")
    host1.allocator.claim(PendingClaim(0, "10.32.0.5", cidr, is_in_use=False, is_container=True), mesh.now)
    request = host2.claim("c2", str(cidr))
    mesh.deliver()
    assert (host2.answers[request], host1.allocator.owned()) == (cidr, {})


def test_a_host_that_leaves_without_an_heir_announces_no_ring() -> None:
    mesh, peer = one_peer()
    peer.wait_for_ring()
    peer.allocator.exchange.channel = Mock()
    peer.allocator.departures.leave(mesh.now)
    assert peer.allocator.exchange.channel.mock_calls == []
