"""Text from peers and users cannot inject shell code into the commands that weave suggests."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.errors import UsageError
from weave_cli.base.password_file import read_password_file
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.firewall_state import FirewallState
from weave_cli.diagnosis.advice import explain_failure
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.host_states import GONE_AFTER_S, list_hosts

OWNER = "7a:42:00:00:ff:ff"


@pytest.mark.parametrize(
    ("nickname", "argument"),
    [
        ("host7", "host7"),
        ("x; reboot", OWNER),
        ("$(reboot)", OWNER),
        ("--help", OWNER),
        ("a\\nb", OWNER),  # as the report escapes a line break
        ("7a:42:00:00:00:02", OWNER),
    ],
)
def test_rmpeer_gets_the_peer_name_unless_the_nickname_is_harmless(nickname: str, argument: str) -> None:
    report = mesh_report(2, gone=[nickname])
    report["Router"]["UnreachablePeers"] = [
        {"Name": OWNER, "NickName": nickname, "Address": "", "Seconds": GONE_AFTER_S, "Refusal": ""}
    ]
    _, finding = check_allocator(report, list_hosts(report))
    for fix in (str(finding.fix), list_hosts(report)[0].fix):
        assert str(fix).endswith(f": weave rmpeer {argument}")


@pytest.mark.parametrize(
    ("members", "command"),
    [
        ({OWNER: "host7"}, "weave revoke host7"),
        ({OWNER: "host7", "7a:42:00:00:ff:fe": "host7"}, f"weave revoke {OWNER}"),
        ({"7a:42:00:00:ff:fe": "host7"}, "weave rmpeer host7"),  # already revoked, or Weave Net
    ],
)
def test_dead_member_is_to_be_revoked(members: dict[str, str], command: str) -> None:
    report = mesh_report(2, gone=["host7"])
    router = report["Router"]
    router["UnreachablePeers"] = [
        {"Name": OWNER, "NickName": "host7", "Address": "", "Seconds": GONE_AFTER_S, "Refusal": ""}
    ]
    router["Members"] = [
        {"Key": "", "Name": name, "NickName": nickname, "Joined": 0, "InvitedBy": "", "IsInMesh": False}
        for name, nickname in members.items()
    ]
    _, finding = check_allocator(report, list_hosts(report))
    assert str(finding.fix).endswith(command) and str(list_hosts(report)[0].fix).endswith(command)


def test_owners_with_the_same_nickname_are_distinguished() -> None:
    report = mesh_report(2, gone=["twin", "twin"])
    ipam = report["IPAM"]
    assert ipam["Entries"]
    ipam["Entries"][0]["Peer"] = "7a:42:00:00:ff:fe"
    _, *findings = check_allocator(report, ())
    assert [str(finding.fix).split()[-1] for finding in findings] == ["7a:42:00:00:ff:fe", OWNER]


@pytest.mark.parametrize(("host", "arguments"), [("$(reboot)", ["'$(reboot)'"]), ("-f", ["--", "-f"])])
def test_address_that_a_peer_reports_is_one_argument(host: str, arguments: list[str]) -> None:
    timeout = Failure("i/o timeout", FailureCode.DIAL_TIMEOUT)
    advice = explain_failure(timeout, f"{host}:6783", mesh_report(1)["Router"], ())
    assert advice is not None
    assert str(advice.fix).partition("#")[0].split() == ["ping", "-c", "3", *arguments]
    assert shlex.split(str(advice.fix).partition("weave forget ")[2]) == [*arguments[:-1], f"{host}:6783"]


def test_comment_of_a_firewall_rule_is_not_expanded() -> None:
    rule = '-A OUTPUT -p tcp --dport 6783 -m comment --comment "$(reboot) \\"now\\"" -j DROP'
    state = FirewallState(
        backend="iptables",
        docker_backends=(),
        repairs=(),
        listing=(rule,),
        ports=(("tcp", 6783),),
        router_runs=False,
        has_bridge=False,
    )
    *_, finding = check_firewall(state)
    assert str(finding.fix) and "$(" not in str(finding.fix)


def test_path_of_the_password_file_is_one_argument(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("-my password").touch()
    Path("-my password").chmod(0o644)
    with pytest.raises(UsageError) as caught:
        read_password_file("-my password")
    assert str(caught.value.hint).endswith("chmod 600 -- '-my password'")
