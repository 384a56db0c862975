"""Which records a roster keeps, and which ones it shows to a host outside the mesh."""

import os
from itertools import pairwise

import pytest

from tests.unit.router.members.meshes import make_mesh
from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members import roster

_DAY_S = 24 * 3600


def test_credentials_have_each_admission_once_even_if_hosts_invited_each_other():
    one, two = make_mesh("one", "two")
    chain = [*two.admit(one.key.public, "", 0), *one.admit(two.key.public, "", 0)]
    one.merge(chain)
    assert one.list_credentials("stranger") == [*chain, one.profiles[one.key.public].text]


def test_a_chain_of_admissions_is_followed_only_up_to_a_limit(monkeypatch):
    monkeypatch.setattr(roster, "_MAX_CHAIN", 2)
    (one,) = make_mesh("one")
    one.revoke([], [])
    second, third, fourth = make_mesh("second", "third", "fourth")
    (first,) = make_mesh("first")
    one.admit(first.key.public, "", 0)
    hosts = (first, second, third, fourth)
    chain = [inviter.admit(host.key.public, "", 0)[0] for inviter, host in pairwise(hosts)]
    assert one.introduce(fourth.key.public, chain) == []
    assert one.introduce(third.key.public, chain) == [chain[1], chain[0]]


def test_a_full_roster_records_no_new_host_but_still_profiles_and_revocations(monkeypatch):
    one, two = make_mesh("one", "two")
    (new,) = make_mesh("new")
    monkeypatch.setattr(roster, "_MAX_SIZE", sum(map(len, one.texts())))
    assert one.admit("ab" * 32, "", 0)
    assert one.admit("cd" * 32, "", 0) == one.merge(new.texts()) == []
    assert one.merge(two.describe_self(PeerName(2), "renamed", (), 0))
    one.revoke([two.key.public], [])
    assert not one.accepts(two.key.public)


@pytest.mark.parametrize(("days", "renews"), [(0.9, False), (1, True), (-1, True)])
def test_only_an_ephemeral_profile_is_renewed_and_at_most_daily(days, renews):
    now = 10 * _DAY_S
    for is_ephemeral in (True, False):
        host = roster.Roster(HostKey(bytes(32)), os.urandom, None)
        host.describe_self(PeerName(1), "", (), now, is_ephemeral=is_ephemeral)
        records = host.describe_self(PeerName(1), "", (), now + days * _DAY_S, is_ephemeral=is_ephemeral)
        assert bool(records) == (renews and is_ephemeral)
        assert host.profiles[host.key.public].since == now


def test_an_earlier_profile_does_not_replace_a_later_one():
    one, two = make_mesh("one", "two")
    earlier, changes = two.texts(), one.changes
    one.merge(two.describe_self(PeerName(2), "renamed", (), 0))
    assert one.merge(earlier) == []
    assert (one.texts(), one.changes) == (two.texts(), changes + 1)


def test_a_host_without_a_profile_has_no_credentials():
    assert roster.Roster(HostKey(bytes(32)), os.urandom, None).list_credentials("stranger") == []
