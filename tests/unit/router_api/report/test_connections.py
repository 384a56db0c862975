from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.router_api.report.connections import may_be_blocked
from weave_cli.router_api.report.legacy import parse_peer
from weave_cli.router_api.report.reports import Report

_NAME = "7a:00:00:00:00:01"


@pytest.mark.parametrize(
    ("info", "remote"),
    [
        (f"encrypted   vxlan  {_NAME}(host1)", (_NAME, "host1")),
        (f"unencrypted sleeve {_NAME}()", (_NAME, "")),
        (f"unencrypted vxlan  {_NAME}(a (b)\nc) \n)", (_NAME, "a (b)\nc) \n")),
        (f"unencrypted vxlan  {_NAME}({_NAME}(x))", (_NAME, f"{_NAME}(x)")),
        (f"unencrypted vxlan  {_NAME}(host1)\n", None),
        ("connect: connection refused, retry: 2026-01-01 00:00:00 (host1)", None),
        ("", None),
    ],
)
def test_peer_is_parsed_from_a_legacy_info(info: str, remote: tuple[str, str] | None) -> None:
    assert parse_peer(info) == (remote and {"Name": remote[0], "NickName": remote[1]})


def _without_vxlan(reason: str) -> Report:
    report = mesh_report(2, by_sleeve={2})
    report["Router"]["Connections"][0]["Attrs"] = {"name": "sleeve", "vxlan": reason}
    return report


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        (mesh_report(3), False),
        (mesh_report(1), True),  # no inbound connections
        (mesh_report(3, pending={(1, 2)}), True),
        (mesh_report(3, dead_targets=["10.0.0.9:6783"]), True),
        (_without_vxlan("no heartbeats through UDP port 6784"), True),
        (_without_vxlan("the peer does not offer it"), False),
    ],
)
def test_firewall_is_suspected_where_connections_are_missing_or_slow(report: Report, expected: bool) -> None:
    assert may_be_blocked(report["Router"]["Connections"]) == expected
