from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import absent_host_report, mesh_report
from tests.unit.cli.doctor.checks.support import list_problems
from weave_cli.cli.doctor.checks.connections import check_absent_hosts, check_connections
from weave_cli.cli.doctor.findings import Verdict
from weave_cli.router_api.report.host_states import GONE_AFTER_S
from weave_cli.router_api.report.mesh import LocalConnection, Router

_LINK: LocalConnection = {
    "Address": "10.0.0.2:6783",
    "Outbound": True,
    "State": "established",
    "Info": "vxlan  7a:00:00:00:00:02(host2)",
    "Attrs": {"name": "vxlan", "mtu": 1450},
}

#: A list of peers that all hosts share includes the host itself.
_SELF: LocalConnection = {
    **_LINK,
    "Address": "10.0.0.1:6783",
    "State": "failed",
    "Info": "cannot connect to ourself, retry: never",
    "Attrs": None,
}


def router(*connections: LocalConnection, is_encrypted: bool = False) -> Router:
    return {**mesh_report(1)["Router"], "Connections": [*connections], "Encryption": is_encrypted}


def link(state: str = "established", info: str = "", **attributes: str | int) -> LocalConnection:
    return {**_LINK, "State": state, "Info": info, "Attrs": {**attributes}}


@pytest.mark.parametrize(
    ("connections", "expected"),
    [
        ([_LINK], []),
        ([], ["connections.any note"]),
        (
            [link(name="sleeve", mtu=1400, vxlan="no heartbeats through UDP port 6784")],
            ["connections.overlay warning"],
        ),
        ([link(name="sleeve", mtu=1400, vxlan="the peer does not offer it")], []),
        ([link(name="wireguard", mtu=1450)], ["connections.own-mtu warning"]),
        ([link(name="sleeve", wireguard="this kernel has no WireGuard")], ["connections.overlay warning"]),
        ([link()], ["connections.state failure"]),
        ([link(name="vxlan", mtu=1450, path_mtu=1350)], ["connections.mtu warning"]),
        ([link("pending")], ["connections.state note"]),
        ([link("connecting")], ["connections.state note"]),
        ([link("failed", "dial tcp: connection refused, retry: never")], ["connections.state failure"]),
        ([link("retrying", "something that nobody has seen")], ["connections.state failure"]),
        ([_LINK, _SELF], []),
        ([_SELF], ["connections.any note"]),
    ],
)
def test_connections(connections: list[LocalConnection], expected: list[str]) -> None:
    assert list_problems(check_connections(router(*connections), mtu=1450, underlay_mtu=1500)) == expected


def test_mtu_depends_on_the_underlay_and_on_encryption() -> None:
    assert list_problems(check_connections(router(_LINK), mtu=1450, underlay_mtu=1400)) == [
        "connections.own-mtu warning"
    ]
    tunnel = router(link(name="wireguard", mtu=1390), is_encrypted=True)
    assert list_problems(check_connections(tunnel, mtu=1390, underlay_mtu=1500)) == []


def test_sleeve_is_expected_with_encryption_and_without_wireguard() -> None:
    encrypted = router(link(name="sleeve", vxlan="it does not encrypt"), is_encrypted=True)
    assert list_problems(check_connections(encrypted, mtu=None, underlay_mtu=1500)) == []


@pytest.mark.parametrize(
    ("reason", "fix"),
    [
        (
            "no heartbeats through UDP port 6784",
            "# open UDP port 6784 between the two hosts (weave doctor there shows the command)",
        ),
        ("no heartbeats through UDP port 6785", "# open UDP port 6785 between the two hosts"),
        ("this kernel has no WireGuard", "run: modprobe wireguard"),
        ("all hosts need the same --port", "On that host, run: weave relaunch --force --port=6783"),
        ("packets get lost: set WEAVE_MTU lower on all hosts", "run: WEAVE_MTU=1280 weave relaunch"),
    ],
)
def test_vxlan_errors_have_a_fix(reason: str, fix: str) -> None:
    narrow = router(link(name="sleeve", mtu=838, vxlan=reason))
    (finding,) = (entry for entry in check_connections(narrow, mtu=838, underlay_mtu=1500) if entry.fix)
    assert not finding.fix.commands and fix in str(finding.fix)


@pytest.mark.parametrize(
    ("info", "fix"),
    [
        (
            "connection refused",
            "# Run 'weave status' there, which says how to start it."
            "  # Or this host can stop dialling it for good. For that, run: weave forget 10.0.0.2:6783",
        ),
        (
            "connection timed out",
            "ping -c 3 10.0.0.2  # Open TCP port 6783 there to this host"
            " (weave doctor there shows the command)."
            "  # Or this host can stop dialling it for good. For that, run: weave forget 10.0.0.2:6783",
        ),
        (
            "no working forwarders to x",
            "# open UDP ports 6783 and 6784 between the two hosts (weave doctor there shows the command)",
        ),
    ],
)
def test_connection_errors_have_a_fix(info: str, fix: str) -> None:
    findings = check_connections(router(link("failed", info)), mtu=None, underlay_mtu=1500)
    assert [str(finding.fix) for finding in findings if finding.fix] == [fix]


_MISMATCH = "Unable to decrypt TCP msg: the password of the peer is not ours"


@pytest.mark.parametrize(
    ("seconds", "refusal", "verdict", "message"),
    [
        (20, "", Verdict.NOTE, "host7 has not been connected for 20 s: restarting or stopped"),
        (600, "", Verdict.NOTE, "host7 has not been connected for 10 min: it does not try to connect"),
        (20, _MISMATCH, Verdict.FAILURE, "host7 has not been connected for 20 s: it has another password"),
        (
            GONE_AFTER_S * 2,
            "",
            Verdict.WARNING,
            "host7 has not been connected for 2 days: it does not try to connect",
        ),
    ],
)
def test_absent_host_is_explained(seconds: int, refusal: str, verdict: Verdict, message: str) -> None:
    (finding,) = check_absent_hosts(absent_host_report(seconds=seconds, refusal=refusal))
    assert (finding.verdict, finding.message) == (verdict, message)
    assert ("weave rmpeer host7" in str(finding.fix)) == (verdict is Verdict.WARNING)


def test_dialed_host_is_left_to_check_connections_until_it_is_gone() -> None:
    info = "dial tcp 10.0.0.7:6783: i/o timeout"
    assert list(check_absent_hosts(absent_host_report(info=info))) == []
    assert len(list(check_absent_hosts(absent_host_report(info=info, seconds=GONE_AFTER_S)))) == 1
