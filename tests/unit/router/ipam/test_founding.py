"""When a host without a ring counts voters and proposes. See also tests/sim/test_first_division.py."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.founding import Announcements, Founding, decode_announcements
from weave_cli.router.ipam.ring import Ring

US, SECOND, THIRD = map(PeerName, (1, 2, 3))
_WHOLE = Range(256, 512)
#: The flags on the wire.
_ABSTAINS, _READY, _FOUNDER, _EPHEMERAL = 1, 2, 4, 8


class Host:
    """A host without targets, in a mesh in which each router's UID equals its name."""

    def __init__(self, *, is_ephemeral=False, stored=None, targets=(), **setup):
        self.now = 0
        self.uids = {US: US}
        self.node = Mock(
            local_peer=SimpleNamespace(name=US, uid=US, version=1, established=set()),
            count_peers=self.uids.__len__,
            frame_routes={},
            map_uids=lambda: self.uids,
            uid_of=self.uids.get,
            peers=lambda: [SimpleNamespace(name=name) for name in self.uids],
            connections=lambda: [SimpleNamespace(remote=SECOND, established=False)],
            count_hosts=len,
            direct=Mock(texts=lambda: targets, unconnected=list),
        )
        self.allocator = Mock(
            ring=Ring(_WHOLE), wait=Mock(has_lost_data=False), is_electing=False, blocked_reason=lambda: None
        )
        self.store = Mock(find_text=lambda _: stored)
        self.founding = Founding(
            self.node,
            self.allocator,
            self.store,
            setup=IpamInit(**setup),
            is_ephemeral=is_ephemeral,
            list_targets=lambda: targets,
        )
        self.founding.channel = Mock()

    def meet(self, name, flags):
        self.uids[name] = self.node.frame_routes[name] = name
        self.founding.on_gossip(Announcements(_WHOLE, {name: flags}).encode(0), self.now)
        self.wait()

    def wait(self):
        self.now += 5
        self.founding.on_wake(self.now)

    def read_flags(self):
        return decode_announcements(self.founding.complete_state(0).encode(0)).flags[US]


@pytest.mark.parametrize(
    ("options", "theirs", "proposes"),
    [
        ({}, _READY, True),
        ({}, 0, False),
        ({}, _READY | _ABSTAINS, False),
        ({"is_observer": True}, _READY, False),
        ({"targets": ["second"]}, _READY, True),
        ({"targets": ["second"]}, _READY | _FOUNDER, False),
        ({"is_ephemeral": True}, _READY | _FOUNDER, False),
        ({"is_ephemeral": True}, _READY | _FOUNDER | _EPHEMERAL, True),
        ({"stored": str(THIRD)}, _READY, False),
    ],
)
def test_the_first_voter_proposes_once_when_all_hosts_are_ready(options, theirs, proposes):
    host = Host(**options)
    host.meet(SECOND, theirs)
    host.wait()
    assert host.allocator.exchange.propose.call_count == proposes


@pytest.mark.parametrize("fields", [{"wait.has_lost_data": True}, {"blocked_reason": lambda: "a copy"}])
def test_a_host_that_may_have_had_a_ring_is_not_ready(fields):
    host = Host()
    host.allocator.configure_mock(**fields)
    host.meet(SECOND, _READY)
    assert host.read_flags() == 0


@pytest.mark.parametrize(
    ("targets", "is_electing", "proposals"), [((), True, 1), ((), False, 0), (["a"], True, 0)]
)
def test_a_founder_repeats_a_running_election_for_a_new_peer(targets, is_electing, proposals):
    host = Host(targets=targets)
    host.allocator.is_electing = is_electing
    host.meet(SECOND, 0)
    host.wait()
    assert host.allocator.exchange.propose.call_count == proposals


def test_an_absent_voter_counts_until_it_is_forgotten():
    host = Host()
    host.meet(SECOND, 0)
    host.meet(THIRD, _ABSTAINS)
    for name in (SECOND, THIRD):
        del host.uids[name], host.node.frame_routes[name]
    assert host.founding.count_voters() == 1
    host.founding.forget([SECOND])
    assert host.founding.count_voters() == 0


@pytest.mark.parametrize(("stored", "count"), [(None, 2), ("", 0), (f"{US} {SECOND} damaged", 1)])
def test_members_count_as_voters_unless_a_list_is_stored(stored, count):
    host = Host(stored=stored)
    host.founding.assume_met([US, SECOND, THIRD])
    assert host.founding.count_voters() == count


def test_announcements_for_another_range_are_neither_kept_nor_relayed():
    host = Host()
    assert host.founding.on_broadcast(SECOND, Announcements(Range(0, 256), {US: _READY}).encode(0), 0) is None
    assert host.read_flags() == 0


def test_announcements_are_gossiped_only_when_they_change():
    host = Host()
    host.meet(SECOND, 0)
    host.wait()
    assert host.founding.channel.gossip.call_count == 1


@pytest.mark.parametrize(("owners", "requests"), [([SECOND], 1), ([SECOND, THIRD], 0), ([THIRD], 0)])
def test_the_second_voter_takes_a_share_only_from_a_sole_founder(owners, requests):
    host = Host(targets=["second"])
    host.meet(SECOND, _READY | _FOUNDER)
    host.allocator.ring.seed(owners)
    for _ in range(2):
        host.founding.settle(host.now)
    assert host.allocator.request_share.call_count == requests


def test_a_new_connection_stores_its_voter_at_once_but_only_a_new_peer_causes_gossip():
    host = Host(targets=["unconnected"])
    host.node.configure_mock(topology_changes=1, uid_changes=1)
    host.node.direct.unconnected = lambda: ["unconnected"]
    host.founding.settle(host.now)
    host.uids[SECOND] = SECOND
    host.founding.on_gossip(Announcements(_WHOLE, {SECOND: 0}).encode(0), host.now)
    host.wait()
    host.founding.channel.reset_mock()

    host.node.topology_changes = host.node.local_peer.version = 2
    host.node.local_peer.established = {SECOND}
    host.founding.settle(host.now)
    host.store.save_text.assert_called_with("known_voters", str(SECOND))
    host.wait()
    host.founding.channel.gossip.assert_not_called()

    host.node.topology_changes = host.node.uid_changes = 3
    host.founding.settle(host.now)
    host.wait()
    host.founding.channel.gossip.assert_called_once()
