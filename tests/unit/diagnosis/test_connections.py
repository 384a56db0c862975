from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.diagnosis.connections import may_be_blocked
from weave_cli.router_api.report.mesh import FallbackCode
from weave_cli.router_api.report.reports import Report


def _without_vxlan(code: FallbackCode) -> Report:
    report = mesh_report(2, by_sleeve={2})
    report["Router"]["Connections"][0]["Fallback"]["Code"] = code
    return report


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        (mesh_report(3), False),
        (mesh_report(1), True),  # no inbound connections
        (mesh_report(3, pending={(1, 2)}), True),
        (mesh_report(3, dead_targets=["10.0.0.9:6783"]), True),
        (_without_vxlan(FallbackCode.NO_HEARTBEATS), True),
        (_without_vxlan(FallbackCode.NOT_OFFERED), False),
    ],
)
def test_firewall_is_suspected_where_connections_are_missing_or_slow(report: Report, expected: bool) -> None:
    assert may_be_blocked(report["Router"]["Connections"]) == expected
