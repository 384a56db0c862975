"""What the gossip channel `members` sends and relays."""

from unittest.mock import Mock

import pytest

from tests.unit.router.members.meshes import make_mesh
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.members.channel import MemberChannel, Update, decode_update

_US, _THEM = PeerName(1), PeerName(2)


def open_channel(roster):
    members = MemberChannel(_US, roster)
    members.channel = Mock()
    return members


def test_pending_updates_merge_to_all_records_and_the_latest_summary():
    first = Update(records=("a", "b"), summary=(_US, "old"))
    assert first.merge(Update(records=("b", "c"))) == Update(records=("a", "b", "c"), summary=(_US, "old"))
    assert first.merge(Update(summary=(_US, "new"))).summary == (_US, "new")


@pytest.mark.parametrize("data", [b"", b"{}", Update(records=("a", 1)).encode()])
def test_a_malformed_update_is_refused(data):
    with pytest.raises(RemoteProtocolError):
        decode_update(data)


def test_only_new_records_are_passed_on():
    one, two = make_mesh("one", "two")
    members = open_channel(one)
    new = Update(records=tuple(two.admit("ab" * 32, "", 0)))
    for _ in range(2):
        members.on_unicast(_THEM, members.complete_state(0).merge(new).encode(), 0)
    members.channel.gossip.assert_called_once_with(new)
    assert not members.channel.unicast.called
    assert not members.channel.broadcast.called


def test_a_broadcast_is_merged_and_relayed():
    one, two = make_mesh("one", "two")
    update = Update(records=tuple(two.admit("ab" * 32, "", 0)))
    assert open_channel(one).on_broadcast(_THEM, update.encode(), 0) == update
    assert one.texts() == two.texts()


def test_a_secret_that_an_update_makes_us_issue_is_published():
    one, two, revoked = make_mesh("one", "two", "revoked")
    two.revoke([revoked.key.public], [])
    members = open_channel(one)
    members.on_gossip(Update(records=(two.revocations[0].text,)).encode(), 0)
    members.channel.broadcast.assert_called_once_with(Update(records=(one.generation.text,)))


def test_neighbours_that_agree_exchange_only_a_digest():
    ours, theirs = map(open_channel, make_mesh("one", "two"))
    ours.compare_with([_THEM])
    destination, data = ours.channel.unicast.call_args.args
    assert (destination, decode_update(data).records) == (_THEM, ())
    theirs.on_unicast(_US, data, 0)
    theirs.on_unicast(_US, Update(records=ours.complete_state(0).records, wants_reply=True).encode(), 0)
    assert theirs.channel.mock_calls == []
