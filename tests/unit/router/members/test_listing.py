"""What the list of members and the plan of a revocation say."""

import os
from types import SimpleNamespace

import pytest

from tests.fakes.directory import FakeDirectory
from tests.unit.router.members.meshes import make_mesh
from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.listing import list_members, plan_revocation
from weave_cli.router.members.roster import Roster

_INVITED = "ab" * 32


def add_host(roster, number, nickname, now, **state):
    """Add a host's profile to the roster, and return its key."""
    host = Roster(HostKey(os.urandom(32)), os.urandom, None)
    roster.merge(host.describe_self(PeerName(number), nickname, (), now, **state))
    return host.key.public


def plan(roster, text, *, peers=None, absent=frozenset(), **options):
    return plan_revocation(roster, text, peers or {}, absent, **options)[2]


def line_up(*numbers):
    """Peers that are each linked to the next one."""
    return [SimpleNamespace(name=name, linked=numbers[at + 1 : at + 2]) for at, name in enumerate(numbers)]


def test_members_are_listed_oldest_first_with_their_inviters():
    (one,) = make_mesh("one")
    add_host(one, 2, "two", 10)
    one.admit(add_host(one, 3, "three", 30), "earlier name", 10)
    one.admit(_INVITED, "invited", 20)
    one.admit(_INVITED, "invited", 40)
    members = list_members(one, FakeDirectory({PeerName(1): "", PeerName(3): ""}))
    columns = ("NickName", "Name", "Joined", "InvitedBy", "IsInMesh")
    assert [tuple(member[column] for column in columns) for member in members] == [
        ("one", "00:00:00:00:00:01", 0, "", True),
        ("two", "00:00:00:00:00:02", 10, "", False),
        ("three", "00:00:00:00:00:03", 10, "one", True),
        ("invited", "", 20, "one", False),
    ]


def test_of_two_keys_with_one_name_the_proven_or_else_the_latest_one_is_in_the_mesh():
    (one,) = make_mesh("one")
    former = add_host(one, 2, "former", 10)
    add_host(one, 2, "latest", 20)
    add_host(one, 1, "impostor", 30)
    directory = FakeDirectory({PeerName(1): "", PeerName(2): ""})
    for connected, expected in ((set(), "latest"), ({former}, "former")):
        members = list_members(one, directory, connected=connected)
        assert [member["NickName"] for member in members if member["IsInMesh"]] == ["one", expected]


def test_a_name_revokes_all_keys_of_a_host_and_a_former_key_only_itself():
    (one,) = make_mesh("one")
    former, latest = add_host(one, 2, "before", 10), add_host(one, 2, "two", 20)
    assert plan_revocation(one, "two", {}, set())[:2] == ({former, latest}, {2})
    assert plan_revocation(one, latest[:12], {}, set())[:2] == ({latest}, {2})
    keys, names, shown = plan_revocation(one, former[:12], {}, set())
    assert (keys, names) == ({former}, set())
    assert (shown["host"], shown["peer"]) == (f"before (former key {former[:12]})", "")


@pytest.mark.parametrize("has_left", [False, True], ids=["lost its state", "was reset"])
def test_a_former_nickname_revokes_only_the_former_key(has_left):
    (one,) = make_mesh("one")
    former = add_host(one, 2, "old", 10, has_left=has_left)
    add_host(one, 2, "new", 20)
    keys, names, shown = plan_revocation(one, "old", {PeerName(2): "new"}, set())
    assert (keys, names) == ({former}, set())
    assert (shown["host"], shown["successors"]) == (f"old (former key {former[:12]})", ["new"])
    shown = plan(one, "new")
    assert (shown["host"], shown["successors"]) == ("new (also named old)", [])


def test_a_nickname_means_the_active_host_rather_than_one_that_has_left():
    one, _ = make_mesh("one", "two")
    add_host(one, 3, "two", 0, has_left=True)
    assert plan(one, "two")["peer"] == "00:00:00:00:00:02"


def test_a_plan_names_the_hosts_that_the_revocation_affects():
    one, target, _, _ = make_mesh("one", "target", "near", "behind")
    one.merge(target.admit(_INVITED, "guest", 0))
    one.merge(target.admit(add_host(one, 5, "gone", 0, has_left=True), "", 0))
    add_host(one, 6, "removed", 0, is_ephemeral=True)
    options = {"absent": {2, 4, 5}, "present": {1, 2, 3, 4}, "responding": line_up(1, 3, 2, 4)}
    assert plan(one, "target", peers={PeerName(3): "near", PeerName(7): "go"}, **options) == {
        "host": "target",
        "peer": "00:00:00:00:00:02",
        "cutOff": ["go"],
        "invited": ["guest"],
        "awaited": ["behind"],
        "unreached": ["behind", "guest"],
        "lockedOut": ["removed"],
        "successors": [],
        "isDone": False,
    }


def test_a_host_without_a_key_does_not_pass_a_revocation_on():
    one, _, _ = make_mesh("one", "target", "behind")
    assert plan(one, "target", peers={PeerName(7): ""}, responding=line_up(1, 7, 3))["unreached"] == [
        "behind"
    ]


def test_a_revoked_host_that_still_owns_addresses_is_not_reported_as_cut_off():
    one, _, revoked = make_mesh("one", "target", "revoked")
    one.revoke([revoked.key.public], [PeerName(3)])
    assert plan(one, "target", peers={PeerName(3): "revoked", PeerName(7): ""})["cutOff"] == [
        "00:00:00:00:00:07"
    ]
