"""What a voter promises and accepts, and which votes form a quorum."""

from unittest.mock import Mock

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.leases import table as lease_table
from weave_cli.router.ipam.leases.messages import Ballot, Lease, decode_message
from weave_cli.router.ipam.leases.table import LeaseRecord, LeaseTable
from weave_cli.router.ipam.ring import Entry, Ring

US, HOST = PeerName(1), PeerName(9)
_LEASE = Lease(seconds=40)


def open_table(*, owners=(1, 2, 3, 4), reachable=(1,), ephemeral=(), store=None):
    ring = Ring(Range(0, 256), [Entry(token=token, peer=owner) for token, owner in enumerate(owners)])
    table = LeaseTable(US, store or Mock(load_leases=list), lambda: 0.0, lambda: ring, reachable.__contains__)
    for host in ephemeral:
        table.open(host, _LEASE)
    return table


def test_a_promise_excludes_lower_ballots_and_can_be_repeated():
    table = open_table(ephemeral=[HOST])
    assert [table.promise(HOST, Ballot(number, HOST)) for number in (5, 5, 4)] == [True, True, False]
    assert [table.accept(HOST, Ballot(number, HOST), _LEASE) for number in (4, 5, 7)] == [False, True, True]
    assert not table.promise(HOST, Ballot(6, HOST))


@pytest.mark.parametrize(("seconds", "stays_closed"), [(40, False), (0, True)])
def test_only_a_renewal_opens_a_closed_lease_again(seconds, stays_closed):
    store = Mock(load_leases=list)
    table = open_table(ephemeral=[HOST], store=store)
    table.accept(HOST, Ballot(1, HOST), Lease(seconds=seconds))
    table.close(HOST)
    assert decode_message(store.save_lease.call_args.args[1]).is_closed
    table.accept(HOST, Ballot(1, HOST), Lease(seconds=seconds))
    assert decode_message(store.save_lease.call_args.args[1]).is_closed == stays_closed


@pytest.mark.parametrize(("seconds", "remaining_s"), [(40, 34), (3600, 3620)])
def test_a_lease_runs_from_the_first_renewal_that_is_missing(seconds, remaining_s):
    assert LeaseRecord(heard_at=100, lease=Lease(seconds=seconds)).remaining_s(110) == remaining_s


def test_a_full_table_still_has_room_for_our_own_lease(monkeypatch):
    monkeypatch.setattr(lease_table, "_MAX_RECORDS", 1)
    table = open_table(ephemeral=[HOST, HOST])
    with pytest.raises(RemoteProtocolError):
        table.open(PeerName(2), _LEASE)
    assert table.open(US, _LEASE).lease == _LEASE


def test_a_voter_stops_counting_only_if_it_was_reset_or_removed_by_hand():
    assert open_table(owners=[1], reachable=[2], ephemeral=[3]).select_voting({1, 2, 3, 4}) == {1, 2, 3}
    assert open_table(owners=[]).select_voting({4}) == {4}


@pytest.mark.parametrize(
    ("host", "former", "votes", "is_quorum"),
    [
        (US, (), {1}, True),
        (US, (), {3}, False),
        (HOST, (), {1}, False),
        (HOST, (), {1, 2}, True),
        (HOST, (3,), {1, 2}, False),
        (HOST, (3,), {1, 2, 3}, True),
        (HOST, (7,), {1, 2}, True),
    ],
)
def test_the_host_needs_half_of_each_group_of_voters_and_others_need_more(host, former, votes, is_quorum):
    lease = Lease(voters=frozenset({1, 2}), former=frozenset(former))
    assert open_table().is_quorum(host, lease, votes) == is_quorum


@pytest.mark.parametrize(
    ("reachable", "ephemeral", "sees_majority"),
    [
        ([1, 2], [], False),
        ([1, 2, 3], [], True),
        ([1, 2], [4], True),
        ([1, 3, 4], [3, 4], False),
        ([1, 2], [1, 2, 3, 4], False),
        ([1, 2, 3], [1, 2, 3, 4], True),
    ],
)
def test_ephemeral_owners_count_for_the_majority_only_if_there_are_no_others(
    reachable, ephemeral, sees_majority
):
    assert open_table(reachable=reachable, ephemeral=ephemeral).sees_majority() == sees_majority
