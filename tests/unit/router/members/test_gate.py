"""Which handshakes enter the mesh, and what hosts outside it can change."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.unit.router.members.meshes import make_mesh
from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.errors import RemoteProtocolError, RouterError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.members.channel import MemberChannel, Update, decode_update
from weave_cli.router.members.gate import MemberGate
from weave_cli.router.members.listing import list_members, plan_revocation
from weave_cli.router.members.records import sign_record
from weave_cli.router.members.roster import Roster
from weave_cli.router.wire.connection import Introduced
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.session_keys import Secret

_SECRET = Secret(b"password", bytes(range(32)))


def make_gate(roster: Roster, router: Mock | None = None) -> MemberGate:
    """router: stands for the channel and the pump."""
    router = router or Mock()
    return MemberGate(roster, router, clock=lambda: 0, pump=router.pump, answer_join=Mock())


def features_of(roster: Roster) -> dict[str, str]:
    return dict(make_gate(roster).prepare(Mock(), _SECRET)[1])


def connect(
    gate: MemberGate, extra: Mapping[str, str], *, is_old: bool = False, key: bytes = _SECRET.public_key
) -> tuple[Mock, bool]:
    link = Mock(address="192.0.2.9:6783", remote_ip="192.0.2.9", uses_old_password=False, has_password=False)
    features = Features(name=PeerName(9), nickname="", uid=1, conn_id=1, extra=extra)
    gate.prepare(link, _SECRET)
    return link, gate.admit(link, Introduced(features, 1, b"", is_old, key))


async def test_after_a_revocation_a_host_needs_both_a_members_key_and_the_secret() -> None:
    one, two, revoked = make_mesh("one", "two", "revoked")
    gate = make_gate(one)
    (kept, _), (bound, _), (keyless, is_admitted) = (
        connect(gate, extra) for extra in (features_of(two), features_of(revoked), {})
    )
    assert is_admitted
    two.merge(one.revoke([revoked.key.public], []))
    gate.expel()
    assert [link.close.called for link in (kept, bound, keyless)] == [False, True, True]

    good = features_of(two)
    assert connect(gate, good)[1]
    assert not connect(gate, good, is_old=True)[1]
    assert not connect(gate, good, key=bytes(32))[1]  # a proof from another connection
    assert not connect(gate, {**good, "HostKey": features_of(revoked)["HostKey"]})[1]
    assert not connect(gate, {"Secret": good["Secret"]})[1]


@pytest.mark.guarantees("learn the name, key and inviters of a member that it dials")
async def test_a_revoked_host_learns_only_its_revocation_and_changes_nothing() -> None:
    one, two, revoked = make_mesh("one", "two", "revoked")
    one.revoke([revoked.key.public], [])
    before, gate = one.texts(), make_gate(one)
    link, _ = connect(gate, features_of(revoked))
    credentials = one.profiles[one.key.public].text, one.revocations[0].text
    assert decode_update(link.send.call_args[0][0][1]).records == credentials
    revoked.admit("ab" * 32, "puppet", 0)
    strike = revoked.revoke([one.key.public], [])
    gate.receive(link, Update(records=tuple(revoked.texts())).encode())
    assert one.texts() == before

    # Not even through a member that it has misled.
    two.merge(strike)
    link, _ = connect(gate, features_of(two))
    gate.receive(link, Update(records=tuple(two.list_credentials(one.key.public)), accepted=False).encode())
    assert one.texts() == before


def test_a_forged_record_changes_nothing() -> None:
    one, two = make_mesh("one", "two")
    genuine = sign_record(two.key, "admission", key="ab" * 32, nickname="", time=0)
    before = one.texts()
    with pytest.raises(RemoteProtocolError):
        one.merge([genuine, genuine.replace(two.key.public, one.key.public)])
    assert one.texts() == before


def test_neighbours_with_different_digests_exchange_their_records() -> None:
    rosters = make_mesh("one", "two")
    one, two = channels = [MemberChannel(PeerName(number), roster) for number, roster in enumerate(rosters)]
    for roster, sender, receiver in zip(rosters, channels, reversed(channels), strict=True):
        sender.channel = Mock(unicast=lambda _, data, to=receiver: to.on_unicast(PeerName(9), data, 0))
        roster.admit(os.urandom(32).hex(), "", 0)
    two.on_gossip(one.periodic_state(PeerName(1), 0).encode(), 0)
    assert rosters[0].texts() == rosters[1].texts() and len(rosters[0].members) == 4


def test_the_host_to_revoke_is_found_by_nickname_name_or_key() -> None:
    one, two, twin, gone = make_mesh("one", "two", "two", "gone")
    one.merge(gone.describe_self(PeerName(4), "gone", (), 0, has_left=True))
    assert sorted(member["NickName"] for member in list_members(one, Mock())) == ["one", "two", "two"]
    peers = {PeerName(7): "go"}
    for text in ("00:00:00:00:00:02", two.key.public[:12]):
        keys, names, plan = plan_revocation(one, text, peers, set())
        assert (keys, names, plan["cutOff"]) == ({two.key.public}, {2}, ["go"])
    assert plan_revocation(one, "go", peers, set())[:2] == (set(), {7})
    assert plan_revocation(one, "gone", peers, set())[0] == {gone.key.public}
    for text, message in (("one", "cannot revoke itself"), ("two", "several hosts"), ("", "no member")):
        with pytest.raises(RouterError, match=message):
            plan_revocation(one, text, peers, set())
    one.revoke([two.key.public], [])
    assert one.members == {one.key.public, twin.key.public}


async def test_a_revocation_of_everyone_gets_no_further_than_the_misled_member() -> None:
    one, misled, revoked = make_mesh("one", "misled", "revoked")
    misled.merge([sign_record(revoked.key, "revocation", keys=[], names=[], known=[])])
    link, is_admitted = connect(make_gate(misled), features_of(one))
    assert not is_admitted and not link.send.called


def list_sent(link: Mock) -> list[Update]:
    return [decode_update(call.args[0][1]) for call in link.send.call_args_list]


def read_failure(link: Mock) -> FailureCode:
    return link.close_soon.call_args.args[0].code


def test_a_member_that_missed_a_revocation_catches_up_outside_the_mesh() -> None:
    one, late, revoked = make_mesh("one", "late", "revoked")
    one.revoke([revoked.key.public], [])
    router = Mock()
    gates = make_gate(one), make_gate(late, router)
    (ours, is_admitted), (theirs, _) = (
        connect(gates[0], features_of(late)),
        connect(gates[1], features_of(one)),
    )
    assert not is_admitted
    for turn in range(2):
        gates[1].receive(theirs, list_sent(ours)[turn].encode())
        gates[0].receive(ours, list_sent(theirs)[turn].encode())
    assert late.secret == one.secret
    assert [(bool(sent.records), sent.wants_reply) for sent in list_sent(ours)] == [
        (True, True),
        (False, False),
    ]
    assert all("connecting again" in str(call.args[0]) for call in ours.close_soon.call_args_list)
    assert one.revocations[0].text in router.publish.call_args_list[0].args[0]
    assert router.pump.called


def test_an_unknown_host_becomes_a_member_by_its_admission() -> None:
    one, inviter = make_mesh("one", "inviter")
    inviter.merge(one.revoke([], []))
    (new,) = make_mesh("new")
    admission = inviter.admit(new.key.public, "new", 0)
    gate = make_gate(one)
    link, _ = connect(gate, features_of(new))
    assert read_failure(link) is FailureCode.PEER_NOT_ADMITTED
    gate.receive(link, Update(records=tuple(admission)).encode())
    assert one.accepts(new.key.public)
    assert read_failure(link) is not FailureCode.PEER_NOT_ADMITTED


def test_a_refusal_says_which_side_is_not_a_member() -> None:
    one, two, revoked = make_mesh("one", "two", "revoked")
    revoked.merge(one.revoke([revoked.key.public], []))
    gate = make_gate(one)
    assert read_failure(connect(make_gate(revoked), features_of(one))[0]) is FailureCode.NOT_ADMITTED
    assert read_failure(connect(gate, {})[0]) is FailureCode.PEER_NOT_ADMITTED
    link, _ = connect(gate, features_of(two))
    gate.receive(link, Update(accepted=False).encode())
    assert read_failure(link) is FailureCode.NOT_ADMITTED


def test_exchanges_of_records_are_limited() -> None:
    one, two = make_mesh("one", "two")
    one.revoke([], [])
    gate, features = make_gate(one), features_of(two)
    links = [connect(gate, features)[0] for _ in range(11)]
    assert [link.send.called for link in links] == [True] * 10 + [False]
    for link in (links[0], links[0], links[0], links[-1]):
        gate.receive(link, Update(wants_reply=True).encode())
    assert (links[0].send.call_count, links[-1].send.call_count) == (3, 0)


def test_only_admitted_hosts_are_neighbours() -> None:
    one, two, late = make_mesh("one", "two", "late")
    two.merge(one.revoke([], []))
    gate = make_gate(one)
    connect(gate, features_of(late))
    assert (gate.list_keys(), gate.list_addresses()) == (set(), set())
    link, _ = connect(gate, features_of(two))
    assert (gate.list_keys(), gate.list_addresses()) == ({two.key.public}, {link.remote_ip})
    gate.closed(link)
    assert gate.list_keys() == set()


@pytest.mark.parametrize("revoked", [0, 1])
def test_a_revocation_of_either_side_reports_the_address_of_an_ended_connection_once(revoked: int) -> None:
    one, two, revoking = rosters = make_mesh("one", "two", "revoking")
    gate = make_gate(one)
    ended, current = (connect(gate, features_of(two))[0] for _ in range(2))
    gate.closed(ended)
    assert gate.expel() == set()
    one.merge(revoking.revoke([rosters[revoked].key.public], []))
    assert gate.expel() == {ended.remote_ip}
    code = [FailureCode.NOT_ADMITTED, FailureCode.PEER_NOT_ADMITTED][revoked]
    assert current.close.call_args.args[0].code is code
    assert [sent.accepted for sent in list_sent(current)] == [False] * revoked
    assert gate.expel() == set()


@pytest.mark.parametrize("password", [_SECRET.password, b"former"])
def test_a_member_with_another_first_password_is_noticed(password: bytes) -> None:
    one, two = make_mesh("one", "two")
    two.merge(one.revoke([], []))
    secret, features = make_gate(two).prepare(Mock(), replace(_SECRET, password=password))
    assert (secret.password, secret.old_password) == (one.secret, password)
    link, is_admitted = connect(make_gate(one), features)
    assert is_admitted and link.uses_old_password == (password != _SECRET.password)


def test_before_a_revocation_a_peer_with_its_old_password_is_admitted() -> None:
    one, two = make_mesh("one", "two")
    assert connect(make_gate(one), features_of(two), is_old=True)[1]


def test_a_revoked_host_learns_it_on_the_connection_that_is_closed() -> None:
    one, revoked = make_mesh("one", "revoked")
    gates = make_gate(one), make_gate(revoked)
    ours, theirs = connect(gates[0], features_of(revoked))[0], connect(gates[1], features_of(one))[0]
    one.revoke([revoked.key.public], [])
    gates[0].expel()
    gates[1].receive(theirs, list_sent(ours)[0].encode())
    assert not revoked.is_member
