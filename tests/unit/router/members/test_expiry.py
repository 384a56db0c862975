"""Ephemeral hosts leave the list of members, and their records expire."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.base.secret_files import write_secret_file
from weave_cli.net.host_keys import HostKey
from weave_cli.net.join_messages import JoinRequest, Refusal
from weave_cli.router.members.invitations import Invitations
from weave_cli.router.members.inviter import Inviter
from weave_cli.router.members.listing import list_members, plan_revocation
from weave_cli.router.members.records import sign_record
from weave_cli.router.members.roster import RETENTION_S, Roster
from weave_cli.router.members.storage import MemberFile

_LATER = 2 * RETENTION_S


def join(inviter: Roster | None, number: int, now: int, *, is_ephemeral: bool = True) -> Roster:
    host = Roster(HostKey(os.urandom(32)), os.urandom, inviter.secret if inviter else None)
    if inviter:
        inviter.admit(host.key.public, "", now)
        host.merge(inviter.texts())
    records = host.describe_self(PeerName(number), "worker", (), now, is_ephemeral=is_ephemeral)
    if inviter:
        inviter.merge(records)
    return host


def found() -> Roster:
    """The first host of a mesh in which the password is not enough."""
    one = join(None, 1, 0, is_ephemeral=False)
    one.revoke([], [])
    return one


def keys(*hosts: Roster) -> set[str]:
    return {host.key.public for host in hosts}


def come_back(host: Roster, number: int, member: Roster) -> bool:
    host.describe_self(PeerName(number), "worker", (), _LATER, is_ephemeral=True)
    member.introduce(host.key.public, host.list_credentials(member.key.public))
    return member.accepts(host.key.public)


def test_a_removed_host_is_not_listed_and_gets_no_new_secret() -> None:
    one = found()
    removed, unreachable, target = (join(one, number, 1) for number in (2, 3, 4))
    present = {PeerName(1), PeerName(3), PeerName(4)}
    assert len(list_members(one, Mock(), present)) == 3 and len(list_members(one, Mock(), None)) == 4
    assert plan_revocation(one, removed.key.public[:12], {}, set(), present)[0] == keys(removed)
    one.revoke(keys(target), [], present)
    assert one.generation and one.generation.boxes.keys() == one.members == keys(one, unreachable)


def test_expired_records_do_not_return_by_gossip_but_with_their_host() -> None:
    one = found()
    dead, renewed = join(one, 2, 1), join(one, 3, 2)
    one.admit("ab" * 32, "never started", 1)
    old = one.texts()
    one.merge(renewed.describe_self(PeerName(3), "worker", (), _LATER, is_ephemeral=True))
    one.set_time(_LATER)
    assert one.members == one.profiles.keys() == keys(one, renewed)
    before = one.digest(), one.changes
    assert one.merge(old) == [] and (one.digest(), one.changes) == before
    assert come_back(dead, 2, one)


@pytest.mark.guarantees("are locked out with it")
def test_a_revocation_locks_out_dropped_hosts_that_it_cannot_name() -> None:
    one = found()
    revoked = join(one, 2, 1)
    one.revoke(keys(revoked), [])
    dropped, target = join(one, 3, 2), join(one, 4, _LATER)
    one.set_time(_LATER)
    before = one.texts()
    assert not come_back(revoked, 2, one) and one.texts() == before
    one.revoke(keys(target), [])
    assert not come_back(dropped, 3, one)
    one.merge(dropped.texts())  # from a member that has not heard of the revocation
    assert one.members == keys(one)


def test_a_dropped_host_cannot_repeat_its_join() -> None:
    one, invitations = found(), Invitations(())
    invitations.create(b"secret", uses=1, expires=2 * _LATER, now=0)
    request = JoinRequest(secret=b"secret".hex(), key="ab" * 32, nickname="", clock=0, expires=0, redeem=True)
    assert invitations.use(request, 0) is None
    inviter = Mock(_roster=one, _invitations=invitations, _password=b"password")
    assert Inviter._decide(inviter, request, "", 0) == {"refusal": Refusal.USED}


def test_a_revocation_by_a_host_that_was_off_spares_those_that_joined_meanwhile() -> None:
    one = found()
    off = join(one, 2, 1, is_ephemeral=False)
    new = join(one, 3, 2, is_ephemeral=False)
    off.set_time(_LATER)
    one.merge(off.revoke([], []))
    assert one.members == keys(one, off, new)


def test_inviters_and_the_issuer_of_the_secret_are_kept() -> None:
    one = found()
    inviter, issuer = join(one, 2, 1), join(one, 3, 2)
    invited = join(inviter, 4, 3, is_ephemeral=False)
    issuer.merge(inviter.texts())
    one.merge(inviter.texts() + issuer.revoke([], []))
    secret = one.secret
    one.set_time(_LATER)
    assert one.members == keys(one, inviter, issuer, invited) and one.secret == secret
    assert one.generation and one.list_active({PeerName(1)}) == keys(one, invited)


def test_a_host_from_before_all_revocations_is_kept_until_it_is_revoked() -> None:
    one = join(None, 1, 0, is_ephemeral=False)
    early = join(one, 2, 1)
    one.revoke([], [])
    new = join(one, 3, _LATER)
    one.set_time(_LATER)
    present = {PeerName(1), PeerName(3)}
    assert one.list_active(present) == keys(one, new)
    one.revoke([], [], present)
    assert one.profiles.keys() == keys(one, new) and not come_back(early, 2, one)


def test_a_host_that_was_once_permanent_keeps_its_last_profile() -> None:
    one = found()
    host = join(one, 2, 1, is_ephemeral=False)
    join(one, 3, 2)
    old = one.texts()
    one.merge(host.describe_self(PeerName(2), "worker", (), 1, is_ephemeral=True))
    one.set_time(_LATER)
    one.merge(old)
    assert one.list_active({PeerName(1)}) == keys(one)


def test_records_without_the_fields_for_expiry_are_permanent(tmp_path: Path) -> None:
    ours, other = HostKey(bytes(32)), HostKey(os.urandom(32))
    records = [
        sign_record(other, "profile", serial=0, name=2, nickname="", addresses=[], since=0, left=False),
        sign_record(other, "revocation", keys=[], names=[], known=[ours.public, other.public]),
    ]
    write_secret_file(tmp_path / "members.json", {"key": ours.seed.hex(), "records": records})
    roster = MemberFile(tmp_path / "members.json", [b"password"], PeerName(1), "", 0).roster
    roster.set_time(_LATER)
    assert roster.is_member and other.public in roster.list_active(set())
