"""One host's part in the merge of two meshes, message by message."""

import random
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.fakes.allocators import FakeAllocatorMesh
from weave_cli.base.connection_failures import MergeObstacle, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.merge.channel import Merging
from weave_cli.router.ipam.merge.messages import MAX_LEVEL, Kind, Message, decode_message, encode_message
from weave_cli.router.ipam.ring import Ring

LEADER, SECOND, THIRD, BYSTANDER, OTHER = (PeerName(0x7A0000000000 + number) for number in range(1, 6))
_SEEDS = (LEADER, SECOND, THIRD)


class Host:
    """A host of the mesh that _SEEDS have divided. OTHER has a ring that ranks higher at the same level."""

    def __init__(self, name):
        self.peer = FakeAllocatorMesh(1).add(name & 0xFF, IpamInit(seeds=_SEEDS))
        self.allocator = self.peer.allocator
        self.rival = Ring(self.allocator.ring.whole)
        self.rival.seed([OTHER])
        self.links = []
        self.node = Mock(
            local_peer=SimpleNamespace(name=name, linked=()),
            frame_routes=dict.fromkeys({*_SEEDS, name}),
            connections=lambda: self.links,
            uid_of=lambda _: 1,
        )
        self.node.is_known = self.node.frame_routes.__contains__
        self._texts = {}
        self._sent = []
        self.announced = []
        self.round = None
        self.start()

    def start(self):
        store = Mock(find_text=self._texts.get, save_text=self._texts.__setitem__)
        self.merging = self.allocator.merging = Merging(self.node, self.allocator, store, random.Random(1))
        self.merging.channel = Mock(
            unicast=lambda to, data: self._sent.append((to, decode_message(data))),
            broadcast=lambda latest: self.announced.append(decode_message(latest.encode(0))),
        )

    @property
    def has_adopted(self):
        return self.allocator.ring.seeds == self.rival.seeds

    def status(self):
        return decode_message(self.merging.complete_state(0).encode(0))

    def add_older_neighbour(self):
        self.links.append(SimpleNamespace(remote=BYSTANDER, established=True, can_merge=False))

    def take_sent(self):
        sent, self._sent = self._sent, []
        if sent:
            self.round = sent[-1][1].round
        return [(to, message.kind) for to, message in sent]

    def hear(self, source, kind, number=7, seeds=_SEEDS, **fields):
        self.merging.on_unicast(
            source, encode_message(Message(kind=kind, seeds=seeds, round=number, **fields)), 0
        )
        return self.take_sent()

    def meet(self, now=0, *, members=(OTHER,), is_offered=True, level=0):
        """Connect to the other mesh. Returns the error that refuses the connection, if any."""
        fields = {"members": frozenset(members), "is_offered": is_offered, "level": level}
        self.merging.on_gossip(
            encode_message(Message(kind=Kind.STATUS, seeds=self.rival.seeds, **fields)), now
        )
        try:
            self.merging.on_rival_ring(self.rival, OTHER, now)
        except PeerRejectedError as error:
            return error
        return None

    def wake(self, now):
        self.merging.on_wake(now)
        return self.take_sent()


def start_vote():
    host = Host(LEADER)
    assert host.meet()
    assert host.take_sent() == [(SECOND, Kind.PREPARE), (THIRD, Kind.PREPARE)]
    return host


def promise():
    host = Host(SECOND)
    assert host.hear(LEADER, Kind.PREPARE) == [(LEADER, Kind.PROMISE)]
    return host


_ABORTS = [(SECOND, Kind.ABORT), (THIRD, Kind.ABORT)]


def test_the_leader_commits_once_every_owner_has_promised():
    host = start_vote()
    assert not host.allocator.may_allocate() and not host.status().is_offered
    assert host.hear(SECOND, Kind.PROMISE, host.round) == []
    assert host.hear(THIRD, Kind.PROMISE, host.round) == [(name, Kind.COMMIT) for name in _SEEDS]
    assert host.has_adopted and host.allocator.may_allocate()


def test_responses_to_an_earlier_vote_do_not_count():
    host = start_vote()
    assert host.hear(SECOND, Kind.REFUSE, number=1) == []
    assert host.hear(SECOND, Kind.PROMISE, number=1) == [(SECOND, Kind.ABORT)]
    assert host.merging.is_voting


def test_a_refusal_ends_the_vote_and_lets_the_other_mesh_give_way():
    host = start_vote()
    request = host.peer.allocate("waiting")
    assert host.hear(SECOND, Kind.REFUSE, host.round) == _ABORTS
    assert (host.announced[-1].kind, host.announced[-1].level) == (Kind.STATUS, 1)
    assert host.allocator.next_event().request == request


def test_a_vote_ends_at_its_deadline():
    host = start_vote()
    assert host.wake(4.5) == []
    assert host.wake(5) == _ABORTS
    assert host.merging.next_wake() is None


def test_a_promise_with_a_higher_level_ends_the_vote():
    host = start_vote()
    assert host.hear(SECOND, Kind.PROMISE, host.round, level=1) == _ABORTS


@pytest.mark.parametrize(
    ("prepare", "obstacle"),
    [
        (lambda host: host.peer.allocate("web"), MergeObstacle.IN_USE),
        (Host.add_older_neighbour, MergeObstacle.OLDER_ROUTER),
        (lambda host: host.node.frame_routes.pop(THIRD), MergeObstacle.OWNER_AWAY),
    ],
)
def test_a_mesh_that_cannot_give_up_its_ring_outranks_the_other(prepare, obstacle):
    host = Host(LEADER)
    prepare(host)
    assert host.meet(level=5)
    assert host.take_sent() == []
    assert (host.status().level, host.status().obstacle) == (6, obstacle)


def test_a_ring_that_is_not_offered_is_not_voted_on():
    host = Host(LEADER)
    host.meet(is_offered=False)
    assert not host.merging.is_voting


def test_a_host_that_does_not_lead_only_reports_the_other_mesh():
    host, leader = Host(SECOND), Host(LEADER)
    host.meet()
    (sighting,) = host.announced
    assert not host.merging.is_voting
    assert leader.merging.on_broadcast(SECOND, encode_message(sighting), 0)
    assert leader.merging.is_voting and leader.merging.next_wake() == 0.5


def test_the_status_has_the_level_and_members_that_were_announced():
    host = Host(LEADER)
    for source in (SECOND, THIRD):
        host.merging.on_broadcast(source, encode_message(Message(kind=Kind.STATUS, seeds=_SEEDS, level=3)), 0)
    del host.node.frame_routes[THIRD]
    assert (host.status().level, host.status().members) == (3, {LEADER, SECOND})
    host.node.uid_of = lambda _: 2
    host.merging.on_gossip(encode_message(Message(kind=Kind.STATUS, seeds=_SEEDS, level=4)), 0)
    host.start()
    assert (host.status().level, host.status().members) == (4, {LEADER})


def test_a_used_ring_outranks_a_new_one_from_the_start():
    host = Host(LEADER)
    assert host.status().level == 0
    host.peer.allocate("web")
    assert host.status().level == 1


@pytest.mark.parametrize(
    "prepare",
    [
        lambda host: host.peer.allocate("web"),
        Host.add_older_neighbour,
        lambda host: host.hear(THIRD, Kind.PREPARE),
    ],
)
@pytest.mark.refrains("adopt another mesh's ranges")
def test_a_host_that_is_not_free_refuses(prepare):
    host = Host(SECOND)
    prepare(host)
    assert host.hear(LEADER, Kind.PREPARE) == [(LEADER, Kind.REFUSE)]


def test_a_promise_is_repeated_until_its_own_vote_is_aborted():
    host = promise()
    host.hear(THIRD, Kind.ABORT, level=3)
    host.hear(LEADER, Kind.ABORT, number=6)
    host.hear(LEADER, Kind.ABORT, seeds=(OTHER,))
    assert host.status().level == 0
    assert host.wake(0.4) == []
    assert host.wake(0.5) == host.wake(1) == [(LEADER, Kind.PROMISE)]
    request = host.peer.allocate("waiting")
    host.hear(LEADER, Kind.ABORT)
    assert host.allocator.next_event().request == request
    host.start()
    assert not host.merging.is_voting


def test_a_host_reports_that_its_leader_is_away():
    host = promise()
    assert not host.merging.is_leader_away
    del host.node.frame_routes[LEADER]
    assert host.merging.is_leader_away
    assert not Host(SECOND).merging.is_leader_away


@pytest.mark.parametrize(
    ("start", "follows"), [(promise, True), (lambda: Host(BYSTANDER), True), (lambda: Host(SECOND), False)]
)
def test_an_owner_follows_a_commit_only_after_its_promise(start, follows):
    host = start()
    host.hear(LEADER, Kind.COMMIT, ring=host.rival, level=3)
    host.start()
    assert (host.has_adopted, host.status().level, host.merging.is_voting) == (follows, 3 * follows, False)


@pytest.mark.parametrize(("members", "follows"), [([OTHER, LEADER], True), ([OTHER], False)])
def test_a_host_that_missed_the_commit_follows_its_leader(members, follows):
    host = promise()
    assert (host.meet(members=members) is None) == host.has_adopted == follows


def test_the_former_ring_is_ignored_for_a_while_and_then_refused():
    host = promise()
    former = host.allocator.ring
    host.hear(LEADER, Kind.COMMIT, ring=host.rival)
    host.wake(9.5)
    host.node.retry.assert_called_once()
    host.merging.on_rival_ring(former, THIRD, 9.5)
    host.wake(10)
    with pytest.raises(PeerRejectedError):
        host.merging.on_rival_ring(former, THIRD, 10)


@pytest.mark.parametrize(
    ("now", "fields", "adopts"),
    [
        (9.5, {}, False),
        (10, {}, True),
        (10, {"is_offered": False}, False),
        (0, {"members": [OTHER, THIRD]}, True),
    ],
)
def test_a_host_that_reaches_no_owner_adopts_after_a_wait_or_follows_one(now, fields, adopts):
    host = Host(BYSTANDER)
    for name in _SEEDS:
        del host.node.frame_routes[name]
    host.meet()
    host.meet(now, **fields)
    assert host.has_adopted == adopts


def test_the_wait_of_an_orphan_starts_again_after_it_has_reached_an_owner():
    host = Host(BYSTANDER)
    for now in (0, 10):
        host.node.frame_routes[LEADER] = None
        host.merging.periodic_state(LEADER, now)
        host.node.frame_routes.clear()
        host.meet(now)
    assert not host.has_adopted


def test_a_host_that_has_promised_plans_no_grant_or_handover():
    host = promise()
    assert host.allocator.plan_grants([(BYSTANDER, host.rival.whole)], 1000, 0) is None
    assert host.allocator.departures.plan_handover(1000) is None


def test_space_requests_are_repeated_early_only_after_an_adoption():
    host = promise()
    host.allocator.repeat_space_requests = Mock()
    host.wake(1)
    host.hear(LEADER, Kind.COMMIT, ring=host.rival)
    host.wake(2)
    host.allocator.repeat_space_requests.assert_called_once_with(2)


@pytest.mark.parametrize(("others", "retries"), [(15, 0), (16, 1)])
def test_only_the_latest_meshes_are_remembered(others, retries):
    host = Host(SECOND)
    for _ in range(3):
        host.meet()
    host.wake(1)
    for name in range(1, others + 1):
        host.merging.on_gossip(encode_message(Message(kind=Kind.STATUS, seeds=(PeerName(name),))), 1)
    host.meet(1)
    host.wake(2)
    assert host.node.retry.call_count == 1 + retries


def test_only_the_first_attempts_to_connect_are_repeated_at_once():
    host = Host(SECOND)
    for second in range(5):
        host.meet(second)
        host.wake(second + 0.5)
    assert host.node.retry.call_count == 3


def test_the_ring_of_an_older_router_is_adopted_whatever_our_level():
    host = Host(LEADER)
    host.hear(SECOND, Kind.ABORT, level=5)
    host.links.append(SimpleNamespace(remote=OTHER, established=False, can_merge=False))
    with suppress(PeerRejectedError):
        host.merging.on_rival_ring(host.rival, OTHER, 0)
    assert host.merging.is_voting


@pytest.mark.parametrize("fields", [{"kind": max(Kind) + 1}, {"level": MAX_LEVEL + 1}, {"seeds": ()}])
def test_invalid_messages_are_refused(fields):
    valid = {"kind": max(Kind), "seeds": _SEEDS, "level": MAX_LEVEL}
    assert decode_message(encode_message(Message(**valid))) == Message(**valid)
    with pytest.raises(RemoteProtocolError):
        decode_message(encode_message(Message(**valid | fields)))
