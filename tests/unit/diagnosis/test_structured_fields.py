"""Status, doctor and the web page use a report's structured fields, and only display its texts."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.cli.doctor.connectivity.hosts import choose_hosts
from weave_cli.cli.status.host_table import draw_connections, draw_hosts
from weave_cli.cli.status.json_output import topology
from weave_cli.diagnosis.connections import find_failure, format_failure, may_be_blocked
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_absent_hosts, check_connections
from weave_cli.router.http.status_page import make_overview
from weave_cli.router_api.report.mesh import FallbackCode
from weave_cli.router_api.report.reports import Report

#: Each suggests another conclusion than the fields do.
_TEXTS = ["reworded", "cannot connect to ourself", "the peer does not offer it: clock skew of 999s"]


def _report(text: str) -> Report:
    """host2 is healthy, host3 is slow, three targets fail and one host is refused; every text is `text`."""
    targets = {
        "10.0.0.1:6783": Failure(text, FailureCode.SELF_CONNECTION),
        "10.0.0.8:6783": Failure(text, FailureCode.CONNECTION_REFUSED),
        "10.0.0.9:6783": Failure(text, FailureCode.CLOCK_SKEW, 7200),
    }
    report = mesh_report(3, by_sleeve={3}, dead_targets=targets)
    router = report["Router"]
    healthy, slow, *failed = router["Connections"]
    for connection in (healthy, slow):
        connection["Encrypted"], connection["Info"] = True, text
    slow["Attrs"] = {"name": "sleeve", "vxlan": text}
    slow["Fallback"] = {"Overlay": "vxlan", "Reason": text, "Code": FallbackCode.NO_HEARTBEATS, "Port": 7001}
    for connection, failure in zip(failed, targets.values(), strict=True):
        connection.update({"Info": text, "Error": text, "ErrorCode": failure.code})
        if failure.skew_s is not None:
            connection["ClockSkew"] = failure.skew_s
    refusal = format_failure(Failure(text, FailureCode.RANGE_MISMATCH))
    router["RefusedHosts"] = [{"Address": "10.0.0.6", "Refusal": text, "Seconds": 60, **refusal}]
    parsed: Report = json.loads(json.dumps(report))
    return parsed


@pytest.mark.parametrize("text", _TEXTS)
def test_host_states_come_from_the_fields(text: str) -> None:
    assert [(host.label, str(host.state), host.reason) for host in list_hosts(_report(text))] == [
        ("10.0.0.8:6783", "not responding", "no router runs there"),
        ("10.0.0.6", "refused", "it has another --ipalloc-range"),
        ("10.0.0.9:6783", "refused", "its clock is 2 h ahead of the other hosts'"),
        ("host3", "slow", "UDP 7001 is blocked"),
        ("host2", "ok", ""),
    ]


@pytest.mark.parametrize("text", _TEXTS)
def test_findings_come_from_the_fields(text: str) -> None:
    findings = check_connections(_report(text)["Router"])
    assert [(finding.verdict.label, str(finding.fix).lstrip("#").split()[:4]) for finding in findings] == [
        ("ok", []),
        ("warning", ["open", "UDP", "port", "7001"]),
        ("ok", []),
        ("failure", ["Run", "'weave", "status'", "there,"]),
        ("failure", ["This", "can", "make", "the"]),
    ]


@pytest.mark.parametrize(
    "view",
    [
        lambda report: list(draw_hosts(report, width=500)),
        lambda report: list(draw_connections(report, width=500)),
        lambda report: list(check_absent_hosts(list_hosts(report))),
        lambda report: choose_hosts(report, ()),
        lambda report: may_be_blocked(report["Router"]["Connections"][:3]),
        lambda report: make_overview(report, []),
        topology,
    ],
    ids=["status", "connections", "doctor", "connectivity", "firewall", "web page", "topology"],
)
def test_texts_are_only_displayed(view: Callable[[Report], object]) -> None:
    expected = repr(view(_report("TEXT")))
    for text in _TEXTS:
        assert repr(view(_report(text))) == expected.replace("TEXT", text)


def test_unknown_code_of_a_newer_router_is_accepted() -> None:
    target = _report("connection refused")["Router"]["Connections"][-2]
    target["ErrorCode"] = "future"
    assert find_failure(target) == Failure("connection refused", FailureCode.OTHER)
