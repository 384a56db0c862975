"""The gossip channel `mtu`."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.mtu.channel import Announcement, MtuChannel

ROW = {
    "uid": 2,
    "version": 1,
    "limit": 1400,
    "mtu": 1280,
    "is_explicit": False,
    "has_ipv6": True,
    "kept": 1450,
}


def message(*changes):
    return json.dumps({"hosts": [ROW | change for change in changes]}).encode()


def test_an_announcement_keeps_its_format_and_is_sent_once():
    sender = MtuChannel(2, set, Mock())
    sender.channel = Mock()
    announcement = Announcement(limit=1400, mtu=1280, has_ipv6=True, kept=1450)
    assert [sender.announce(announcement) for _ in range(2)] == [True, False]
    assert json.loads(sender.complete_state(0).encode(0)) == {"hosts": [ROW]}
    receiver = MtuChannel(1, set, Mock())
    receiver.on_broadcast(PeerName(2), message({"later": 1}), 0)
    assert receiver.find(2) == announcement


def test_only_newer_entries_about_other_routers_are_kept():
    on_change = Mock()
    channel = MtuChannel(1, set, on_change)
    assert channel.on_gossip(message({"version": 2, "limit": 1450}, {"uid": 1}), 0)
    assert channel.on_gossip(message({}), 0) is None
    assert (channel.find(2).limit, channel.find(1), on_change.call_count) == (1450, None, 1)


def test_state_is_limited_and_ends_with_its_router():
    channel = MtuChannel(1, lambda: {2}, Mock())
    channel.on_gossip(message(*({"uid": uid} for uid in range(2, 2050))), 0)
    assert channel.on_gossip(message({"uid": 5000}), 0) is None
    channel.periodic_state(PeerName(2), 0)
    assert channel.find(2) and not channel.find(3)


@pytest.mark.parametrize("change", [{"uid": []}, {"limit": -1}, {"mtu": 1 << 16}, {"kept": True}])
def test_a_malformed_entry_is_refused(change):
    with pytest.raises(RemoteProtocolError):
        MtuChannel(1, set, Mock()).on_gossip(message(change), 0)
