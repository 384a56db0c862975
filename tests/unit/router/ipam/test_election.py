from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.messages import decode_state
from weave_cli.router.ipam.nicknames import Nicknames

US, OTHER, THIRD = PeerName(1), PeerName(2), PeerName(3)


def make_election(
    setup: IpamInit,
    list_targets: Callable[[], Sequence[str]] = tuple,
    count_hosts: Callable[[Sequence[str]], int] = len,
    name: PeerName = US,
) -> Election:
    return Election(NodeId(name, name), setup, list_targets, count_hosts, lambda: 0)


@pytest.mark.parametrize(
    ("peer_count", "targets", "quorum"), [(1, 9, 1), (2, 0, 2), (3, 0, 2), (0, 0, 1), (0, 3, 3)]
)
def test_quorum_is_more_than_half(peer_count: int, targets: int, quorum: int) -> None:
    election = make_election(IpamInit(peer_count=peer_count), lambda: ["host"] * targets)
    election.propose()
    assert election.quorum == quorum


def test_targets_are_counted_when_the_election_begins() -> None:
    targets: list[str] = []
    election = make_election(IpamInit(), lambda: tuple(targets))
    targets += ["a", "b", "c", "d"]
    election.propose()
    assert election.quorum == 3
    assert election.decision() is None
    targets.clear()
    election.propose()
    assert election.quorum == 3, "the targets are fixed when the election starts"


def test_target_that_is_this_host_does_not_count_towards_the_quorum() -> None:
    ours: set[str] = set()
    election = make_election(IpamInit(), lambda: ("a", "b"), lambda targets: len(set(targets) - ours))
    election.propose()
    assert (election.quorum, election.decision()) == (2, None)
    ours |= {"a", "b"}
    election.propose()
    assert (election.quorum, election.decision()) == (1, (US,))


def test_observer_sends_and_accepts_no_claims() -> None:
    election = make_election(IpamInit(is_observer=True))
    election.propose()
    voter = make_election(IpamInit(peer_count=1), name=OTHER)
    voter.propose()
    assert election.claims_to_send() is None
    assert not election.follow(voter.claims_to_send() or {})
    assert election.decision() is None


def broadcasts_of(mesh: FakeAllocatorMesh, peer: FakePeer) -> list[bytes]:
    """Intercept a peer's broadcasts from now on; they are not delivered."""
    sent: list[bytes] = []
    original = mesh.post

    def post(source: PeerName, to: PeerName | None, data: bytes) -> None:
        if source == peer.name and to is None:
            sent.append(data)
        else:
            original(source, to, data)

    mesh.post = post  # type: ignore[method-assign]
    return sent


def test_idle_allocator_sends_nothing() -> None:
    mesh = FakeAllocatorMesh(1)
    peer = mesh.add(1)
    sent = broadcasts_of(mesh, peer)
    mesh.wait(60)
    assert sent == []
    assert not peer.allocator.view().is_electing


def test_proposals_repeat_after_five_seconds_and_then_back_off() -> None:
    mesh = FakeAllocatorMesh(1)
    peer = mesh.add(1, IpamInit(peer_count=3))
    sent = broadcasts_of(mesh, peer)
    peer.allocate("c")
    mesh.wait(6)
    rounds = [
        max(claims.promise.round for claims in (decode_state(data).paxos or {}).values()) for data in sent
    ]
    assert rounds == [1, 2]
    mesh.wait(1000)
    assert 20 < len(sent) < 60


def test_repeated_requests_from_an_observer_start_one_election() -> None:
    mesh = FakeAllocatorMesh(1)
    elector = mesh.add(1, IpamInit(peer_count=3))
    observer = mesh.add(2, IpamInit(is_observer=True))
    observer.wait_for_ring()
    mesh.wait(1)
    sent = broadcasts_of(mesh, elector)
    for _ in range(4):
        observer.do(lambda allocator: observer.broadcast(allocator.exchange.complete_state(mesh.now)))
        mesh.wait(0.5)
    assert sent == []
    assert elector.allocator.view().is_electing


def test_voter_with_its_own_request_proposes_at_once() -> None:
    mesh = FakeAllocatorMesh(1)
    host1, host2 = mesh.add(1, IpamInit(peer_count=5)), mesh.add(2, IpamInit(peer_count=5))
    host1.allocate("c")
    mesh.deliver()
    assert not host2.allocator.view().is_electing
    sent = broadcasts_of(mesh, host2)
    host2.allocate("d")
    assert len(sent) == 1
    assert host2.allocator.view().is_electing


def test_state_without_a_ring_gets_the_ring_only_if_the_sender_is_known() -> None:
    mesh = FakeAllocatorMesh(1)
    host1, newcomer = mesh.add(1), mesh.add(2)
    host1.wait_for_ring()
    empty = newcomer.allocator.sender.encode_state(mesh.now)
    mesh.cut([host1], [newcomer])
    mesh.deliver()
    mesh.cut()
    host1.do(lambda allocator: allocator.exchange.on_gossip(empty, mesh.now))
    mesh.deliver()
    assert newcomer.allocator.view().entries == ()
    host1.do(lambda allocator: allocator.exchange.on_unicast(newcomer.name, b"\x01" + empty, mesh.now))
    mesh.deliver()
    assert newcomer.allocator.view().entries == host1.allocator.view().entries


def test_shared_nickname_resolves_to_the_dead_peer() -> None:
    nicknames = Nicknames(US, "host1")
    nicknames.learn({OTHER: "host1", THIRD: "host1", US: "liar"})
    assert nicknames.of(US) == "host1"
    assert nicknames.find("host1", lambda name: name in (US, OTHER)) == THIRD
    assert nicknames.find(format_peer_name(PeerName(9)), lambda name: True) == 9
    assert nicknames.find("nobody", lambda name: True) is None


def test_nicknames_of_owners_and_of_this_peer_are_kept() -> None:
    nicknames = Nicknames(US, "host1")
    nicknames.learn({OTHER: "host2", THIRD: "host3"})
    nicknames.forget([US, OTHER, THIRD], keep=[OTHER])
    assert nicknames.as_dict() == {US: "host1", OTHER: "host2"}
    assert nicknames.label(THIRD) == "00:00:00:00:00:03"


def test_election_messages_grow_linearly_with_the_number_of_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/12")
    peers = [mesh.add(number, IpamInit(peer_count=40)) for number in range(1, 41)]
    post, received = mesh.post, []

    def count(source: PeerName, to: PeerName | None, data: bytes) -> None:
        received.append(len(peers) - 1 if to is None else 1)
        post(source, to, data)

    monkeypatch.setattr(mesh, "post", count)
    request = peers[0].wait_for_ring()
    mesh.deliver()
    assert request in peers[0].answers and all(peer.allocator.view().entries for peer in peers)
    assert sum(received) <= 6 * len(peers)


@pytest.mark.parametrize(
    ("peer_count", "targets", "seeds"), [(0, [], (US,)), (0, ["other"], (US, OTHER)), (2, [], (US, OTHER))]
)
def test_founder_proposes_only_itself_whoever_has_joined(
    peer_count: int, targets: list[str], seeds: tuple[PeerName, ...]
) -> None:
    ours = Election(NodeId(US, US), IpamInit(peer_count=peer_count), lambda: targets, len, lambda: 1)
    theirs = make_election(IpamInit(), name=OTHER)
    ours.propose()
    for _ in range(2):
        theirs.follow(ours.claims_to_send() or {})
        ours.follow(theirs.claims_to_send() or {})
    assert ours.decision() == seeds
