"""The advice for a target whose address may have changed."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.moved_hosts import check_moved_hosts


@pytest.mark.parametrize(
    ("targets", "commands"),
    [
        (["203.0.113.7:6783"], ["weave connect --replace NEW_ADDRESS"]),
        (["203.0.113.7:7000"], ["weave connect --replace NEW_ADDRESS:7000"]),
        (["203.0.113.7", "nas"], ["weave connect NEW_ADDRESS && weave forget 203.0.113.7"]),
        (["server.example.com"], []),
        ([], []),
    ],
)
def test_the_advice_drops_no_other_target(targets: list[str], commands: list[str]) -> None:
    report = mesh_report(2, dead_targets=["203.0.113.7:6783"])
    report["Router"]["Targets"] = targets
    assert [
        str(finding.fix).partition(": ")[2]
        for finding in check_moved_hosts(report["Router"], list_hosts(report))
    ] == commands


def test_a_connected_target_gets_no_advice() -> None:
    report = mesh_report(2)
    report["Router"]["Targets"] = [report["Router"]["Connections"][0]["Address"]]
    assert list(check_moved_hosts(report["Router"], list_hosts(report))) == []
