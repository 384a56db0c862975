"""One host's part in the lease protocol, message by message."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.fakes.allocators import FakeAllocatorMesh
from weave_cli.base.errors import RemoteProtocolError, RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.leases.messages import Ballot, Kind, Lease, Message, decode_message, encode_message
from weave_cli.router.ipam.leases.own_lease import Leases, LeaseView
from weave_cli.router.ipam.operations import PendingAllocation, PendingClaim, Refused, Succeeded

A, B, C, EPHEMERAL, STRANGER = (PeerName(0x7A0000000000 + number) for number in range(1, 6))
_LEASE = Lease(seconds=40, voters=frozenset({A, B, C}))
_FIRST = Ballot(1, EPHEMERAL)
#: The lease, and the time until the renewal that is missing.
_EXPIRY_S = 44


class Host:
    """One of the four owners A, B, C and EPHEMERAL. The test plays the others."""

    def __init__(self, name):
        peer = FakeAllocatorMesh(1).add(name & 0xFF, IpamInit(seeds=(A, B, C, EPHEMERAL)))
        self.allocator = peer.allocator
        self.now = 0.0
        self.reachable = {A, B, C, EPHEMERAL}
        self.refused = set()
        self.listener = Mock()
        self._sent = []
        self.leases = self.allocator.lease = Leases(
            name=name,
            seconds=_LEASE.seconds if name == EPHEMERAL else 0,
            allocator=self.allocator,
            store=Mock(load_leases=list),
            uptime=lambda: self.now,
            is_known=self.reachable.__contains__,
            is_reachable=self.reachable.__contains__,
            is_refused=self.refused.__contains__,
            listener=self.listener,
        )
        self.leases.channel = Mock(
            unicast=lambda _, data: self._sent.append(decode_message(data)),
            broadcast=lambda requests: self._sent.append(decode_message(requests.encode(0))),
        )

    def take_sent(self):
        sent, self._sent = self._sent, []
        return sent

    def wait(self, seconds):
        for _ in range(seconds):
            self.now += 1
            self.leases.on_wake(self.now)
        return self.take_sent()

    def hear(self, source, kind, ballot=_FIRST, lease=_LEASE, **fields):
        """Receive a message about EPHEMERAL, and return what this host sends."""
        data = encode_message(Message(kind=kind, host=EPHEMERAL, ballot=ballot, lease=lease, **fields))
        is_request = kind in (Kind.PREPARE, Kind.ACCEPT)
        (self.leases.on_broadcast if is_request else self.leases.on_unicast)(source, data, self.now)
        return self.take_sent()

    def agree(self, request, *voters):
        kind = Kind.PROMISE if request.kind is Kind.PREPARE else Kind.ACCEPTED
        fields = {"stamp_ms": request.stamp_ms, "offers_vote": kind is Kind.ACCEPTED}
        return [sent for voter in voters for sent in self.hear(voter, kind, request.ballot, **fields)]


def start_voter(name=A):
    host = Host(name)
    host.hear(EPHEMERAL, Kind.ACCEPT)
    return host


def start_ephemeral():
    """The ephemeral host, with a lease that the voters have accepted at second 1."""
    host = Host(EPHEMERAL)
    host.now = 1
    sent = host.hear(A, Kind.REJECT, accepted=_FIRST)  # a voter reminds it of its lease
    while sent:
        sent = host.agree(sent[-1], A, B)
    assert host.leases.may_allocate()
    return host


def kinds(messages):
    return [message.kind for message in messages]


def wait_for_message(host):
    """Return the time of the next message; None if none is sent."""
    return next((host.now for _ in range(100) if host.wait(1)), None)


# Voters


def test_a_response_is_never_a_broadcast():
    data = encode_message(Message(kind=Kind.PROMISE, host=EPHEMERAL, ballot=_FIRST))
    with pytest.raises(RemoteProtocolError):
        Host(A).leases.on_broadcast(B, data, 0)


@pytest.mark.parametrize(
    ("source", "now", "is_forced", "responses"),
    [
        (EPHEMERAL, 0, False, [Kind.PROMISE]),
        (B, _EXPIRY_S - 0.5, False, []),
        (B, _EXPIRY_S, False, [Kind.PROMISE]),
        (B, 0, True, [Kind.PROMISE]),
    ],
)
def test_another_host_gets_a_promise_only_after_the_expiry_or_for_rmpeer(source, now, is_forced, responses):
    host = start_voter()
    host.now = now
    assert kinds(host.hear(source, Kind.PREPARE, Ballot(2, source), is_forced=is_forced)) == responses


@pytest.mark.parametrize("kind", [Kind.PREPARE, Kind.ACCEPT])
def test_an_outdated_request_is_told_the_latest_ballot_and_lease(kind):
    host = start_voter()
    host.hear(B, Kind.PREPARE, Ballot(2, B), is_forced=True)
    (response,) = host.hear(EPHEMERAL, kind, lease=replace(_LEASE, seconds=50))
    assert response == Message(
        kind=Kind.REJECT, host=EPHEMERAL, ballot=Ballot(2, B), accepted=_FIRST, lease=_LEASE
    )


def test_a_permanent_host_without_a_vote_offers_one_but_promises_nothing():
    host = Host(A)
    lease = replace(_LEASE, voters=frozenset({B}))
    assert host.hear(EPHEMERAL, Kind.PREPARE, lease=lease) == []
    (response,) = host.hear(EPHEMERAL, Kind.ACCEPT, lease=lease, stamp_ms=7)
    assert (response.kind, response.offers_vote, response.stamp_ms) == (Kind.ACCEPTED, True, 7)


@pytest.mark.parametrize(
    ("source", "accepted", "has_ring"),
    [(EPHEMERAL, _FIRST, False), (EPHEMERAL, Ballot(), True), (B, _FIRST, True)],
)
def test_a_promise_has_the_ring_unless_the_host_continues_its_own_proposal(source, accepted, has_ring):
    (response,) = start_voter().hear(
        source, Kind.PREPARE, Ballot(2, source), accepted=accepted, is_forced=True
    )
    assert (response.ring is not None) == has_ring


@pytest.mark.parametrize(
    ("name", "away", "expected"),
    [
        (A, (), _EXPIRY_S),
        (B, (), _EXPIRY_S + 3),
        (C, (), _EXPIRY_S + 6),
        (C, (A,), _EXPIRY_S + 3),
        (A, (B, C), None),
    ],
)
def test_the_voters_of_a_majority_take_turns_to_propose_a_takeover(name, away, expected):
    host = start_voter(name)
    host.reachable -= {EPHEMERAL, *away}
    assert wait_for_message(host) == expected


def test_a_voter_waits_for_its_turn_again_after_the_proposal_of_another():
    host = start_voter(B)
    host.reachable.remove(EPHEMERAL)
    host.wait(_EXPIRY_S)
    host.hear(A, Kind.PREPARE, Ballot(2, A))
    assert wait_for_message(host) == _EXPIRY_S + 6


@pytest.mark.parametrize("is_refused", [False, True])
@pytest.mark.refrains("remove an ephemeral host")
def test_a_running_host_that_stops_renewing_is_reminded_instead_of_removed(is_refused):
    host = start_voter()
    if is_refused:
        host.reachable.remove(EPHEMERAL)
        host.refused.add(EPHEMERAL)
    assert [wait_for_message(host), wait_for_message(host)] == [13, 26]
    assert set(kinds(host.wait(_EXPIRY_S))) == {Kind.REJECT}


def test_a_takeover_needs_a_majority_in_both_phases():
    host = start_voter()
    host.reachable.remove(EPHEMERAL)
    (prepare,) = host.wait(_EXPIRY_S)
    assert kinds(host.wait(1)) == [Kind.PREPARE]
    assert host.agree(prepare, STRANGER) == host.agree(replace(prepare, ballot=_FIRST), B) == []
    (accept,) = host.agree(prepare, B)
    host.agree(prepare, C)
    assert EPHEMERAL in host.allocator.ring.owners()
    host.agree(accept, B)
    assert EPHEMERAL not in host.allocator.ring.owners()
    assert host.wait(2) == []
    host.listener.on_removing.assert_called_once_with(EPHEMERAL)
    assert (host.leases.hosts(), host.leases.view(), host.leases.is_removed(EPHEMERAL)) == (set(), [], True)
    host.now += 3600
    host.leases.wake(host.now)
    host.wait(1)
    assert not host.leases.is_removed(EPHEMERAL)


def test_a_takeover_ends_when_the_host_returns():
    host = start_voter()
    host.reachable.remove(EPHEMERAL)
    (prepare,) = host.wait(_EXPIRY_S)
    host.reachable.add(EPHEMERAL)
    host.wait(1)
    assert host.agree(prepare, B, C) == []


def test_a_change_that_may_have_been_chosen_is_proposed_again():
    host = start_voter()
    host.reachable.remove(EPHEMERAL)
    (prepare,) = host.wait(_EXPIRY_S)
    grant = replace(_LEASE, change=host.allocator.ring.plan_transfer(EPHEMERAL, C, 1000))
    (accept,) = host.hear(B, Kind.PROMISE, prepare.ballot, grant, accepted=Ballot(2, EPHEMERAL))
    assert {entry.peer for entry in accept.lease.change.entries} == {C}


def test_rmpeer_does_not_wait_for_the_lease_but_for_the_permanent_hosts():
    host = start_voter()
    assert not host.leases.remove(EPHEMERAL, 0)
    host.reachable -= {EPHEMERAL, B, C}
    assert not host.leases.remove(C, 0)
    with pytest.raises(RouterError, match="first connect or remove"):
        host.leases.remove(EPHEMERAL, 0)
    host.reachable.add(B)
    assert host.leases.remove(EPHEMERAL, 0) and host.leases.is_busy
    (prepare,) = host.take_sent()
    (accept,) = host.agree(prepare, B)
    assert prepare.is_forced and accept.lease.has_left and accept.lease.seconds == 0
    host.agree(accept, B)
    assert not host.leases.is_busy


@pytest.mark.parametrize(
    ("away", "seconds", "remaining_s", "has_majority"),
    [((), 10, 34, True), ((), 50, 0, True), ((B, C), 10, _EXPIRY_S, False)],
)
def test_the_report_counts_down_only_with_a_majority(away, seconds, remaining_s, has_majority):
    host = start_voter()
    host.reachable -= {EPHEMERAL, *away}
    host.wait(seconds)
    expected = LeaseView(host=EPHEMERAL, seconds=40, remaining_s=remaining_s, has_majority=has_majority)
    assert host.leases.view() == [expected]


def test_a_mesh_without_ephemeral_hosts_needs_no_timer():
    host = Host(A)
    assert host.wait(1) == []
    host.leases.complete_state(host.now)
    assert host.leases.next_wake() is None


@pytest.mark.parametrize(("name", "times"), [(STRANGER, [1, 5, 9]), (A, [])])
def test_a_permanent_host_without_addresses_keeps_asking_for_a_share_to_get_a_vote(name, times):
    host = start_voter(name)
    requested = []
    host.allocator.request_share = lambda: requested.append(host.now)
    host.wait(10)
    assert requested == times


# The ephemeral host


def test_a_host_allocates_for_half_of_its_lease_from_the_time_of_its_request():
    host = start_ephemeral()
    renewal = host.wait(9)[-1]
    host.now += 5
    host.agree(renewal, A, B)
    host.now = 29.5
    assert host.leases.may_allocate() and host.leases.refusal() is None
    host.now = 30
    assert not host.leases.may_allocate()


def test_a_renewal_counts_only_the_votes_for_it():
    host = start_ephemeral()
    host.agree(host.wait(20)[-1], A)
    assert not host.leases.may_allocate()


def test_a_late_response_does_not_shorten_the_lease():
    host = start_ephemeral()
    *_, early, _, _, late = host.wait(9)
    host.agree(late, A, B)
    host.agree(early, A, B)
    host.now = 29.5
    assert host.leases.may_allocate()


def test_a_lease_is_renewed_after_a_tenth_of_its_time_and_for_a_new_neighbour():
    host = start_ephemeral()
    host.agree(host.wait(9)[-1], A, B)
    assert host.wait(3) == []
    (renewal,) = host.wait(1)
    assert (renewal.kind, renewal.lease, renewal.ring) == (Kind.ACCEPT, _LEASE, None)
    host.agree(renewal, A, B)
    host.leases.complete_state(host.now)
    assert [len(host.wait(1)) for _ in range(3)] == [1, 1, 0]


def test_further_checks_between_two_ticks_repeat_no_request():
    host = start_ephemeral()
    assert host.wait(10)
    host.leases.wake(host.now)
    host.leases.on_wake(host.now)
    assert host.take_sent() == []


def test_the_listener_hears_of_a_lapse_and_of_the_return():
    host = start_ephemeral()
    host.listener.reset_mock()
    host.reachable -= {B, C}
    host.wait(19)
    assert not host.listener.mock_calls
    (renewal,) = host.wait(1)
    host.listener.on_lapsed.assert_called_once_with({B, C})
    assert host.leases.view() == [LeaseView(host=EPHEMERAL, seconds=40, remaining_s=40, has_majority=False)]
    assert not host.leases.request_grant(host.allocator.ring.whole, A, host.now)
    host.agree(renewal, A, B, C)
    host.listener.on_rejoined.assert_called_once_with()
    assert host.leases.refusal() is None


def test_requests_wait_for_the_voters_after_a_start_before_they_are_refused():
    host = start_ephemeral()
    host.hear(A, Kind.REJECT, Ballot(9, A), accepted=Ballot(9, A))
    host.now = 6.5
    assert not host.leases.may_allocate() and host.leases.refusal() is None
    host.now = 7
    assert "lost contact with the majority" in host.leases.refusal()


def test_a_waiting_request_continues_when_the_lease_is_confirmed():
    host = Host(EPHEMERAL)
    host.allocator.allocate(PendingAllocation(1, "web", host.allocator.default_subnet, is_container=True), 0)
    (prepare,) = host.hear(A, Kind.REJECT, accepted=_FIRST)
    (accept,) = host.agree(prepare, A, B)
    assert host.allocator.next_event() is None
    host.agree(accept, A, B)
    assert isinstance(host.allocator.next_event(), Succeeded)


@pytest.mark.parametrize(("is_in_use", "outcome"), [(False, Refused), (True, Succeeded)])
def test_after_a_lapse_a_recorded_address_is_confirmed_only_if_it_is_in_use(is_in_use, outcome):
    host = start_ephemeral()
    host.allocator.allocate(PendingAllocation(1, "web", host.allocator.default_subnet, is_container=True), 0)
    cidr = host.allocator.next_event().cidr
    host.wait(20)
    host.allocator.claim(PendingClaim(2, "web", cidr, is_in_use=is_in_use, is_container=True), host.now)
    assert isinstance(host.allocator.next_event(), outcome)


def test_a_higher_ballot_without_a_newer_lease_is_outbid_without_a_pause():
    host = start_ephemeral()
    assert host.hear(A, Kind.REJECT, _FIRST) == []
    (prepare,) = host.hear(A, Kind.REJECT, Ballot(9, A), accepted=_FIRST)
    assert (prepare.kind, prepare.ballot) == (Kind.PREPARE, Ballot(10, EPHEMERAL))
    assert host.leases.may_allocate()


def test_a_grant_pauses_allocation_until_the_voters_have_accepted_it():
    host = start_ephemeral()
    assert host.leases.request_grant(host.allocator.ring.whole, STRANGER, host.now)
    (accept,) = host.agree(host.wait(1)[0], A, B)
    assert not host.leases.may_allocate() and STRANGER not in host.allocator.ring.owners()
    host.agree(accept, A, B)
    assert host.leases.may_allocate() and STRANGER in host.allocator.ring.owners()
    assert Kind.PREPARE not in kinds(host.wait(2))


def test_a_host_has_left_once_the_voters_have_accepted_its_handover():
    host = start_ephemeral()
    host.leases.leave(host.now)
    (accept,) = host.agree(host.wait(1)[0], A, B)
    assert host.leases.is_busy and accept.lease.has_left
    host.agree(accept, A, B)
    assert not host.leases.is_busy and EPHEMERAL not in host.allocator.ring.owners()
    assert host.wait(10) == []


def test_leases_do_not_outlast_their_ring():
    voter, ephemeral = start_voter(), start_ephemeral()
    ephemeral.wait(10)
    for host in (voter, ephemeral):
        host.leases.ring_replaced(host.now)
    assert voter.leases.hosts() == set()
    assert not ephemeral.leases.may_allocate()
    prepare = ephemeral.wait(1)[0]
    assert (prepare.kind, prepare.lease) == (Kind.PREPARE, Lease())
