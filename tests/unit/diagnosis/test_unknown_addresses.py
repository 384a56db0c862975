"""What the views say about the addresses that a mesh without a password does not admit."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import NO_RESPONSE, WRONG_PASSWORD, absent_host_report, mesh_report, name_of
from weave_cli.base.connection_failures import Failure
from weave_cli.cli.status.host_table import draw_connections, draw_hosts
from weave_cli.cli.status.topology import read_topology
from weave_cli.cli.status.topology_text import draw_topology
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.host_states import GONE_AFTER_S, HostCondition, list_hosts
from weave_cli.diagnosis.mesh import check_absent_hosts, check_connections
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.router_api.report.reports import Report

_NEW = "203.0.113.77"


def refuse(report: Report, seconds: int) -> Report:
    report["Router"]["UnknownRouters"] = [{"Address": _NEW, "Seconds": seconds}]
    return report


@pytest.mark.parametrize("failure", [None, NO_RESPONSE], ids=["not dialled", "dialled"])
@pytest.mark.parametrize("seconds", [30, GONE_AFTER_S])
def test_a_missing_host_may_be_the_refused_router(failure: Failure | None, seconds: int) -> None:
    report = refuse(absent_host_report(seconds=seconds, failure=failure), seconds)
    host = list_hosts(report)[0]
    assert host.state is HostCondition.REFUSED and host.may_run
    (finding,) = check_absent_hosts(list_hosts(report))
    assert finding.verdict is Verdict.FAILURE and _NEW in finding.message
    for text in (str(finding.fix), "\n".join(draw_hosts(report, width=300))):
        assert 0 < text.index("weave relaunch --encrypt") < text.index(f"weave connect {_NEW}")
    assert "weave" not in finding.fix.command, "pasting the fix must not admit a stranger"


def test_no_view_calls_a_silent_host_connected_while_a_router_is_refused() -> None:
    report = refuse(mesh_report(2), 5)
    silent = {"Name": name_of(2), "NickName": "host2", "Address": "10.0.0.2", "Seconds": 3}
    report["Router"]["SilentPeers"] = [silent]
    assert f"may have moved to {_NEW}" in "\n".join(draw_hosts(report, width=300))
    assert [finding.verdict for finding in check_absent_hosts(list_hosts(report))] == [Verdict.FAILURE]
    assert "not responding" in "\n".join(draw_connections(report, width=300))
    assert "not responding" in "\n".join(draw_topology(read_topology(report), width=300))


def test_a_router_that_was_refused_before_the_host_left_is_a_stranger() -> None:
    assert list_hosts(refuse(absent_host_report(seconds=600), 900))[0].state is HostCondition.NOT_RESPONDING


def test_a_known_refusal_is_not_replaced_by_a_guess() -> None:
    report = refuse(absent_host_report(refusal=WRONG_PASSWORD), 5)
    assert list_hosts(report)[0].reason == "it has another password"


def test_a_stranger_is_no_problem_of_a_complete_mesh() -> None:
    report = refuse(mesh_report(2), 5)
    assert reach_verdict(report, ()).is_healthy and not list(check_absent_hosts(list_hosts(report)))


def test_the_advice_for_blocked_udp_names_its_second_address() -> None:
    report = mesh_report(2)
    report["Router"]["Connections"][0].update(
        {"State": "pending", "Attrs": None, "Seconds": 30, "UdpSource": _NEW}
    )
    (finding,) = check_connections(report["Router"])
    assert _NEW in str(finding.fix) and finding.fix == list_hosts(report)[0].fix
