"""What `weave invite` and `weave revoke` print for the router's responses."""

import json

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.unit.net.tokens import TEXT
from weave_cli.cli import root

_PEER = "7a:00:00:00:00:02"
_PLAN = {
    "host": "host2",
    "peer": _PEER,
    "cutOff": [],
    "invited": [],
    "awaited": [],
    "unreached": [],
    "lockedOut": [],
    "isDone": True,
}


def respond_to_revoke(api, *, owners=(), **plan):
    api.answers["POST /revoke"] = (200, json.dumps(_PLAN | plan))
    report = mesh_report(1, gone=["host2"] * len(owners))
    for entry, peer in zip(report["IPAM"]["Entries"], owners, strict=True):
        entry["Peer"] = peer
    api.answers["GET /report"] = (200, json.dumps(report))


@pytest.mark.parametrize("text", ["", TEXT], ids=["empty", "token"])
def test_only_the_id_of_an_invitation_is_sent(api, capsys, text):
    assert root.run(["invite", "rm", text]) == 1
    assert capsys.readouterr().err == "not the ID of an invitation\n'weave invite ls' lists the IDs.\n"
    assert not api.asked


@pytest.mark.parametrize(
    ("listed", "arguments", "line", "has_remark"),
    [
        ([], [], f"weave launch --join {TEXT}", False),
        (["db", "edge"], [], f"weave launch --join {TEXT} --only-networks db,edge", False),
        (["edge"], ["--dial", "server.test"], f"weave launch --join {TEXT}", True),
        (["edge"], ["-q"], TEXT, True),
        ([], ["-q"], TEXT, False),
    ],
    ids=["plain", "limited", "limited dial", "limited quiet", "quiet"],
)
def test_an_invitation_has_no_comment_and_passes_on_the_limit(
    api, capsys, listed, arguments, line, has_remark
):
    api.answers["GET /report"] = (200, json.dumps({"OnlyNetworks": listed} if listed else {}))
    api.answers["POST /invitation"] = (200, json.dumps({"id": "a" * 12, "token": TEXT, "dial": ""}))
    assert root.run(["invite", *arguments]) == 0
    output = capsys.readouterr()
    assert output.out == f"{line}\n"
    assert ("valid for one host, for one hour" in output.err) == ("-q" not in arguments)
    assert ("add: --only-networks edge" in output.err) == has_remark


def test_revocation_that_would_cut_off_hosts_needs_force(api, capsys):
    respond_to_revoke(api, cutOff=["old"], isDone=False)
    assert root.run(["revoke", "host2"]) == 1
    assert "this would also cut off old" in capsys.readouterr().err
    respond_to_revoke(api, cutOff=["old"])
    assert root.run(["revoke", "--force", "host2"]) == 0
    assert capsys.readouterr().err == "Cut off until upgraded and invited: old.\n"
    assert [body for _, body in api.asked if body] == [
        f"host=host2&force={force}&dry-run=False" for force in (False, True)
    ]


def test_dry_run_names_all_affected_hosts(api, capsys):
    respond_to_revoke(api, cutOff=["old"], unreached=["far"], lockedOut=["worker"], isDone=False)
    assert root.run(["revoke", "--dry-run", "host2"]) == 0
    output = capsys.readouterr()
    assert "cut off host old" in output.out and "revoke host worker (ephemeral and stopped)" in output.out
    assert "Not reachable from here: far." in output.err
    assert api.asked[-1][1].endswith("dry-run=True")


def test_revocation_of_a_former_key_names_locked_out_hosts_and_no_addresses(api, capsys):
    respond_to_revoke(api, owners=[_PEER], peer="", lockedOut=["worker"])
    assert root.run(["revoke", "0123456789ab"]) == 0
    notices = capsys.readouterr().err
    assert "also locked out: worker." in notices and "rmpeer" not in notices


def test_revocation_names_the_hosts_that_delay_the_reclaim(api, capsys):
    respond_to_revoke(api, owners=[_PEER], awaited=["host3"])
    assert root.run(["revoke", "host2"]) == 0
    notices = capsys.readouterr().err
    assert "reclaimed once host3 can be reached" in notices and f"weave rmpeer {_PEER}" in notices


def test_revocation_of_a_former_key_is_named_also_without_a_terminal(api, capsys):
    respond_to_revoke(api, host="old (former key 0123456789ab)", peer="", successors=["new"])
    assert root.run(["revoke", "old"]) == 0
    assert capsys.readouterr() == (
        "",
        "That host has joined again as new, and stays a member.\n"
        "Revoked old (former key 0123456789ab), and replaced the mesh's secret.\n",
    )
