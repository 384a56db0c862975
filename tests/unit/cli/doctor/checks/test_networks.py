"""Doctor, status and the page agree on network problems and mixed versions."""

from __future__ import annotations

import pytest

from tests.advice import decided
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.mesh_reports import mesh_report
from weave_cli.attach.address_fixes import format_container_restart
from weave_cli.cli.doctor.checks.networks import check_networks
from weave_cli.cli.status.host_table import draw_hosts
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.versions import check_versions
from weave_cli.router.http.status_page import make_overview


def test_mixed_versions_are_a_note() -> None:
    report = mesh_report(2)
    assert not list(check_versions(report))
    other = report["Router"]["Peers"][1]
    report["OtherVersions"] = {other["Name"]: "0.4.0"}
    (finding,) = check_versions(report)
    assert finding.verdict is Verdict.NOTE and f"0.4.0 on {other['NickName']}" in finding.message
    assert finding.message in "".join(draw_hosts(report, width=200))
    assert finding.message in make_overview(report, [])["notes"]


def test_the_fix_for_another_host_does_nothing_when_pasted_here() -> None:
    report = mesh_report(2)
    other = report["Router"]["Peers"][1]
    report["NetworkProblems"] = [
        {
            "Network": "shop",
            "Name": other["Name"],
            "NickName": "far",
            "IsLocal": False,
            "State": "conflict",
            "Details": [],
            "Containers": ["db"],
        }
    ]
    command = "weave doctor"
    (finding,) = check_networks(FakeEngine().client, report)
    assert str(finding.fix) == f"# On far, run: {command}"
    headline, *lines = draw_hosts(report, width=60)
    assert "PROBLEMS  1 of 2 hosts" in headline and f"run: {command}" in " ".join(" ".join(lines).split())
    assert make_overview(report, [])["networks"][0]["problems"][0]["fix"] == command


def test_no_fix_removes_the_operators_local_network() -> None:
    report = mesh_report(2)
    problem = {
        "Network": "proxy",
        "Name": report["Router"]["Name"],
        "NickName": "here",
        "IsLocal": True,
        "State": "name-taken",
        "Details": [],
        "Containers": ["app"],
    }
    report["NetworkProblems"] = [problem]
    (finding,) = check_networks(FakeEngine().client, report)
    assert str(finding.fix).startswith("# To keep both")
    command = "docker stop app && docker network rm proxy && weave network wait proxy; docker start app"
    assert decided(finding.fix) == command
    without_docker = make_overview(report, [])["networks"][0]["problems"][0]["fix"]
    assert decided(without_docker, "To keep both") == "weave doctor"
    assert (
        str(format_container_restart(FakeEngine().client, "app", "proxy", [problem])) == "docker restart app"
    )


@pytest.mark.parametrize(
    ("state", "detail", "count"),
    [("pending", "", 1), ("failed", "cannot create {}: disk full", 1), ("name-taken", "", 60)],
)
def test_one_host_is_one_problem_unless_each_network_has_its_own_fix(
    state: str, detail: str, count: int
) -> None:
    report = mesh_report(3)
    report["NetworkProblems"] = [
        {
            "Network": f"net{number}",
            "Name": peer["Name"],
            "NickName": peer["NickName"],
            "IsLocal": False,
            "State": state,
            "Details": [detail.format(f"net{number}")] if detail else [],
            "Containers": [],
        }
        for number in range(60)
        for peer in report["Router"]["Peers"][1:]
    ]
    messages = [finding.message for finding in check_networks(None, report)]
    assert len(messages) == 2 * count
    assert ("network net0 and 59 more: host3" in messages[1]) == (count == 1)
    assert messages[1] in "".join(draw_hosts(report, width=500))
