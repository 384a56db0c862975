from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import (
    NO_RESPONSE,
    NO_ROUTER,
    WRONG_PASSWORD,
    absent_host_report,
    failed_target,
    mesh_report,
)
from tests.unit.cli.doctor.checks.support import list_problems
from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode
from weave_cli.cli.doctor.checks.mtu import check_own_mtu
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.host_states import GONE_AFTER_S, list_hosts
from weave_cli.diagnosis.mesh import check_absent_hosts, check_connections
from weave_cli.router_api.report.mesh import FallbackCode, LocalConnection, Router

_LINK = mesh_report(2)["Router"]["Connections"][0]
#: A list of peers that all hosts share includes the host itself.
_SELF = failed_target("10.0.0.1:6783", SELF_CONNECTION)


def router(*connections: LocalConnection, is_encrypted: bool = False) -> Router:
    return {**mesh_report(1)["Router"], "Connections": [*connections], "Encryption": is_encrypted}


def link(state: str = "established", **attributes: str | int) -> LocalConnection:
    return {**_LINK, "State": state, "Attrs": {**attributes}}


def sleeve(code: FallbackCode, overlay: str = "vxlan", mtu: int = 1400, **fields: int) -> LocalConnection:
    fallback = {"Overlay": overlay, "Reason": "a reason", "Code": code, **fields}
    return {**link(name="sleeve", mtu=mtu), "Fallback": fallback}


def target(state: str, failure: Failure) -> LocalConnection:
    return {**failed_target("10.0.0.2:6783", failure), "State": state}


@pytest.mark.parametrize(
    ("connections", "expected"),
    [
        ([_LINK], []),
        ([], ["connections.any note"]),
        ([sleeve(FallbackCode.NO_HEARTBEATS, Port=6784)], ["connections.overlay warning"]),
        ([sleeve(FallbackCode.NOT_OFFERED)], []),
        ([link(name="wireguard", mtu=1450)], ["connections.own-mtu warning"]),
        ([sleeve(FallbackCode.NO_WIREGUARD, "wireguard")], ["connections.overlay warning"]),
        ([link()], ["connections.state failure"]),
        ([link(name="vxlan", mtu=1450, path_mtu=1350)], ["connections.mtu warning"]),
        ([link("pending")], ["connections.state note"]),
        ([target("connecting", Failure(""))], ["connections.state note"]),
        ([target("failed", NO_ROUTER)], ["connections.state failure"]),
        ([target("retrying", Failure("something that nobody has seen"))], ["connections.state failure"]),
        ([_LINK, _SELF], []),
        ([_SELF], ["connections.any note"]),
    ],
)
def test_connections(connections: list[LocalConnection], expected: list[str]) -> None:
    mesh = router(*connections)
    assert list_problems([*check_connections(mesh), check_own_mtu(mesh, 1450, 1500)]) == expected


def test_mtu_depends_on_the_underlay_and_on_encryption() -> None:
    assert list_problems([check_own_mtu(router(_LINK), 1450, 1400)]) == ["connections.own-mtu warning"]
    tunnel = router(link(name="wireguard", mtu=1390), is_encrypted=True)
    assert list_problems([check_own_mtu(tunnel, 1390, 1500)]) == []


def test_sleeve_is_expected_with_encryption_and_without_wireguard() -> None:
    encrypted = router(sleeve(FallbackCode.NOT_ENCRYPTED), is_encrypted=True)
    assert list_problems(check_connections(encrypted)) == []


@pytest.mark.parametrize(
    ("code", "fields", "fix"),
    [
        (
            FallbackCode.NO_HEARTBEATS,
            {"Port": 6784},
            "# open UDP port 6784 between the two hosts (weave doctor there shows the command)",
        ),
        (FallbackCode.NO_HEARTBEATS, {"Port": 6785}, "# open UDP port 6785 between the two hosts"),
        (FallbackCode.NO_WIREGUARD, {}, "run: modprobe wireguard"),
        (FallbackCode.PORT_MISMATCH, {}, "On that host, run: weave relaunch --force --port=6783"),
        (FallbackCode.BLACK_HOLE, {}, "run: WEAVE_MTU=850 weave relaunch"),
    ],
)
def test_vxlan_errors_have_a_fix(code: FallbackCode, fields: dict[str, int], fix: str) -> None:
    narrow = router(sleeve(code, mtu=838, **fields))
    (finding,) = (entry for entry in check_connections(narrow) if entry.fix)
    assert not finding.fix.commands and fix in str(finding.fix)


@pytest.mark.parametrize(
    ("failure", "fix"),
    [
        (
            NO_ROUTER,
            "# Run 'weave status' there, which says how to start it."
            "  # Or this host can stop dialling it for good. For that, run: weave forget 10.0.0.2:6783",
        ),
        (
            NO_RESPONSE,
            "ping -c 3 10.0.0.2  # Open TCP port 6783 there to this host"
            " (weave doctor there shows the command)."
            "  # Or this host can stop dialling it for good. For that, run: weave forget 10.0.0.2:6783",
        ),
        (
            Failure("no working forwarders to x", FailureCode.NO_OVERLAY),
            "# open UDP ports 6783 and 6784 between the two hosts (weave doctor there shows the command)",
        ),
    ],
)
def test_connection_errors_have_a_fix(failure: Failure, fix: str) -> None:
    findings = check_connections(router(target("failed", failure)))
    assert [str(finding.fix) for finding in findings if finding.fix] == [fix]


@pytest.mark.parametrize(
    ("seconds", "refusal", "verdict", "message"),
    [
        (20, None, Verdict.NOTE, "host7 has not been connected for 20 s: restarting or stopped"),
        (600, None, Verdict.NOTE, "host7 has not been connected for 10 min: it does not try to connect"),
        (
            20,
            WRONG_PASSWORD,
            Verdict.FAILURE,
            "host7 has not been connected for 20 s: it has another password",
        ),
        (
            GONE_AFTER_S * 2,
            None,
            Verdict.WARNING,
            "host7 has not been connected for 2 days: it does not try to connect",
        ),
    ],
)
def test_absent_host_is_explained(
    seconds: int, refusal: Failure | None, verdict: Verdict, message: str
) -> None:
    (finding,) = check_absent_hosts(list_hosts(absent_host_report(seconds=seconds, refusal=refusal)))
    assert (finding.verdict, finding.message) == (verdict, message)
    assert ("weave rmpeer host7" in str(finding.fix)) == (verdict is Verdict.WARNING)


def test_dialed_host_is_left_to_check_connections_until_it_is_gone() -> None:
    assert list(check_absent_hosts(list_hosts(absent_host_report(failure=NO_RESPONSE)))) == []
    assert (
        len(
            list(
                check_absent_hosts(list_hosts(absent_host_report(failure=NO_RESPONSE, seconds=GONE_AFTER_S)))
            )
        )
        == 1
    )
