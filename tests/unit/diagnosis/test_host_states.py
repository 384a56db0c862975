from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import (
    NO_RESPONSE,
    NO_ROUTE,
    NO_ROUTER,
    WRONG_PASSWORD,
    absent_host_report,
    failed_target,
    mesh_report,
    refused_host,
    troubled_report,
)
from tests.unit.cli.doctor.checks.support import list_problems
from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode
from weave_cli.base.durations import describe_duration
from weave_cli.cli.status.host_table import draw_connections, draw_hosts
from weave_cli.cli.status.topology import read_topology
from weave_cli.cli.status.topology_text import draw_topology
from weave_cli.diagnosis.host_states import GONE_AFTER_S, Host, HostCondition, list_hosts
from weave_cli.diagnosis.mesh import check_absent_hosts, check_connections, check_relayed_hosts
from weave_cli.router.http.metrics import metrics
from weave_cli.router_api.report.reports import Report

_TARGET = "10.0.0.7:6783"


def list_absent_hosts(report: Report) -> list[Host]:
    return [host for host in list_hosts(report) if not host.is_in_mesh]


@pytest.mark.parametrize(
    ("failure", "refusal", "seconds", "reason"),
    [
        (NO_ROUTER, None, 600, "no router runs there"),
        (NO_ROUTER, None, 60, "restarting or stopped"),
        (None, None, 60, "restarting or stopped"),
        (None, None, 600, "it does not try to connect"),
        (NO_RESPONSE, None, 60, "no response"),
        (NO_ROUTE, None, 60, "there is no route to it"),
        (WRONG_PASSWORD, None, 60, "it has another password"),
        (None, WRONG_PASSWORD, 60, "it has another password"),
        (
            Failure("refused", FailureCode.PEER_HAS_NO_PASSWORD),
            None,
            60,
            "it has no password, but this host has one",
        ),
        (
            None,
            Failure("refused", FailureCode.PEER_REQUIRES_PASSWORD),
            60,
            "it has a password, but this host has none",
        ),
    ],
)
def test_host_has_one_entry_with_the_true_reason(
    failure: Failure | None, refusal: Failure | None, seconds: int, reason: str
) -> None:
    (host,) = list_absent_hosts(absent_host_report(failure=failure, refusal=refusal, seconds=seconds))
    assert (host.label, host.reason, host.owned) == ("host7", reason, 1000)
    assert host.state == ("refused" if "password" in reason else "not responding")
    assert host.is_silent == (reason == "no response")


def test_silence_does_not_depend_on_the_text_of_an_error() -> None:
    report = mesh_report(1, dead_targets=[_TARGET])
    report["Router"]["Connections"][0].update({"Error": "no response", "ErrorCode": "other"})
    (host,) = list_hosts(report)
    assert (host.reason, host.is_silent) == ("no response", False)


def test_host_is_gone_only_after_a_day() -> None:
    is_gone = [
        host.state is HostCondition.GONE
        for seconds in (GONE_AFTER_S - 1, GONE_AFTER_S)
        for host in list_absent_hosts(absent_host_report(seconds=seconds))
    ]
    assert is_gone == [False, True]


def test_nothing_is_guessed_from_a_report_without_unreachable_peers() -> None:
    report = absent_host_report(failure=NO_RESPONSE)
    report["Router"]["UnreachablePeers"] = []
    assert [(host.label, host.reason) for host in list_absent_hosts(report)] == [
        (_TARGET, "no response"),
        ("host7", "not connected"),
    ]


def test_this_host_itself_is_not_absent() -> None:
    report = mesh_report(2, dead_targets=[_TARGET])
    report["Router"]["Connections"][-1] = failed_target(_TARGET, SELF_CONNECTION)
    assert list_absent_hosts(report) == []


@pytest.mark.parametrize(
    ("seconds", "text"), [(0, "0 s"), (119, "119 s"), (120, "2 min"), (7200, "2 h"), (200000, "2 days")]
)
def test_durations(seconds: int, text: str) -> None:
    assert describe_duration(seconds) == text


def test_status_begins_with_the_problems() -> None:
    assert list(draw_hosts(troubled_report(20), width=80)) == [
        "PROBLEMS  2 of 20 hosts                             more: weave doctor",
        "HOST   STATE           PATH    RTT      SINCE",
        "host7  not responding  -       -        40 s",
        "host3  slow            sleeve  0.30 ms  2 h    UDP 6784 is blocked",
        "17 more hosts: ok, vxlan, 0.20 to 2.00 ms",
    ]
    assert next(draw_hosts(mesh_report(20), width=80)) == "OK  20 hosts"


def test_all_views_agree_on_a_host_that_does_not_respond() -> None:
    report = troubled_report(8)
    assert "-> 10.0.0.7:6783  not responding  40 s" in "".join(draw_connections(report, width=80))
    assert "host7  not responding" in "".join(draw_topology(read_topology(report), width=80, is_ascii=True))
    findings = [
        *check_connections(report["Router"]),
        *check_absent_hosts(list_hosts(report)),
    ]
    assert [finding.message for finding in findings if "host7" in finding.message] == [
        "host7 has not responded for 40 s"
    ]
    assert b'weave_hosts{state="not_responding"} 1\n' in metrics(report)
    assert b'weave_host_problem{host="host7"' in metrics(report)


def test_local_problems_are_shown() -> None:
    report = mesh_report(2)
    report["IPAM"]["Refusal"] = "it was removed"
    headline, problem, *_ = draw_hosts(report, width=80)
    assert (
        headline.startswith("PROBLEMS  1 of 2") and problem == "containers get no addresses: it was removed."
    )


@pytest.mark.parametrize(
    ("is_line", "seconds", "states", "codes"),
    [
        (True, 30, ["not responding", "ok"], ["connections.relay warning"]),
        (True, 2, ["slow", "ok"], ["connections.relay note"]),
        (False, 30, ["ok", "ok"], []),
    ],
    ids=["relayed", "new connection", "full mesh"],
)
def test_blocked_sleeve_affects_only_relayed_hosts(
    is_line: bool, seconds: int, states: list[str], codes: list[str]
) -> None:
    report = mesh_report(3, is_line=is_line)
    report["Router"]["Connections"][0].update({"SleeveDown": True, "Seconds": seconds})
    assert [host.state for host in list_hosts(report)] == states
    assert list_problems(check_relayed_hosts(report["Router"], list_hosts(report))) == codes


def test_relayed_host_is_slow_and_listed_once() -> None:
    hosts = list_hosts(mesh_report(3, is_line=True, dead_targets=["10.0.0.3:6783"]))
    assert [(host.label, str(host.state), host.path) for host in hosts] == [
        ("host3", "slow", "via host2"),
        ("host2", "ok", "vxlan"),
    ]


@pytest.mark.parametrize(("seconds", "state"), [(2, "connecting"), (30, "not responding")])
def test_new_connection_has_a_grace_period(seconds: int, state: str) -> None:
    report = mesh_report(2, pending={(1, 2)})
    report["Router"]["Connections"][0]["Seconds"] = seconds
    assert [host.state for host in list_hosts(report)] == [state]


def test_refused_host_is_never_called_gone() -> None:
    (host,) = list_absent_hosts(absent_host_report(seconds=2 * GONE_AFTER_S, refusal=WRONG_PASSWORD))
    assert host.state is HostCondition.REFUSED and "rmpeer" not in str(host.fix)


@pytest.mark.parametrize("width", [50, 80, 200])
def test_connections_show_the_next_retry(width: int) -> None:
    report = absent_host_report(failure=WRONG_PASSWORD)
    report["Router"]["Connections"][-1].update({"Seconds": 300, "RetrySeconds": 12})
    lines = list(draw_connections(report, width=width))
    text = " ".join(" ".join(lines).split())
    assert "failed 5 min Unable" in text and text.endswith("not ours, retry in 12 s")
    assert max(map(len, lines)) <= width


@pytest.mark.parametrize("label", ["10.0.0.2", "10.0.0.2:7000"], ids=["dials us", "forwarded port"])
def test_refused_host_behind_the_address_of_a_connected_one_is_listed(label: str) -> None:
    report = mesh_report(2, dead_targets=[label] if ":" in label else [])
    for target in report["Router"]["Connections"][1:]:
        target.update(failed_target(label, WRONG_PASSWORD))
    assert [host.label for host in list_hosts(report)] == ["host2"], "an error from before it connected"
    report["Router"]["RefusedHosts"] = [refused_host("10.0.0.2", seconds=5)]
    assert [(host.label, str(host.state)) for host in list_hosts(report)] == [
        (label, "refused"),
        ("host2", "ok"),
    ]


def test_silent_host_does_not_get_the_refusal_of_another_behind_its_address() -> None:
    report = troubled_report(8)
    report["Router"]["RefusedHosts"] = [refused_host("10.0.0.7", seconds=5)]
    assert [finding.message for finding in check_absent_hosts(list_hosts(report))] == [
        "host7 has not responded for 40 s",
        "10.0.0.7 has not been connected for 5 s: it has another password",
    ]
