"""The terminal, `-o json`, the status page, the metrics and doctor show the same findings."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.fakes.mesh_reports import absent_host_report, mesh_report, name_of
from tests.unit.cli.doctor.checks.support import make_context
from weave_cli.base.fixes import Safe, paste
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.checks.stored_config import explain_pending
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.status.host_table import draw_hosts
from weave_cli.cli.status.json_output import overview
from weave_cli.deploy.host_state import Pending
from weave_cli.diagnosis.findings import Finding, Verdict, ok
from weave_cli.diagnosis.host_states import GONE_AFTER_S
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.local.status import DaemonStatus
from weave_cli.router.http.metrics import metrics
from weave_cli.router.http.status_page import make_overview
from weave_cli.router_api.report.reports import Report

_EXPOSURE = {
    "Network": "shop",
    "Device": "weave",
    "Addresses": [],
    "AllowFrom": [],
    "Domain": "",
    "DNSServer": "",
    "Error": "no route",
}
_FULL = {"Network": "shop", "Subnet": "10.32.0.0/29", "Free": 0, "Minimum": 0, "IsRefilling": False}
_HOST2 = {"Name": name_of(2), "NickName": "host2", "IsLocal": False}
_USER = _HOST2 | {"Container": "db", "Network": "shop", "IsRightful": False, "IsAutomatic": True}
_DUPLICATE = {"Address": "10.32.0.1", "IsAllocated": True, "Users": [_USER]}
_NETWORK = _HOST2 | {"Network": "a", "State": "failed", "Details": [], "Containers": []}
_OVERLAP = {"Network": "a", "Subnet": "10.9.0.0/24", "OtherNetwork": "b", "OtherSubnet": "10.9.0.0/24"}
_MTU = {"Value": 1400, "IsExplicit": False, "HasIpv6": False, "LoweredFor": "", "Wanted": 1300}
_DNS = {"Domain": "weave.local.", "Upstream": [], "TTL": 1, "Entries": []}


def _router(**fields: Any) -> dict[str, Any]:
    return {"Router": mesh_report(2)["Router"] | fields}


def _ipam(*owners: int, **fields: Any) -> dict[str, Any]:
    entries = [
        {"Token": "10.32.0.0", "Size": 8, "Peer": name_of(number), "Nickname": "", "IsKnownPeer": True}
        for number in owners
    ]
    section = {
        "Paxos": None,
        "Range": "10.32.0.0/12",
        "RangeNumIPs": 1 << 20,
        "ActiveIPs": 0,
        "DefaultSubnet": "10.32.0.0/12",
        "Entries": entries or None,
        "PendingClaims": None,
        "PendingAllocates": None,
    }
    return {"IPAM": section | fields}


def _read_views(report: Report) -> list[tuple[bool, str]]:
    terminal = "\n".join(draw_hosts(report, width=500))
    document = overview(report, DaemonStatus(False, False, None, ()), ())["verdict"]
    page = make_overview(report, [])
    assert (b"\nweave_healthy 1\n" in metrics(report)) == page["isHealthy"]
    return [
        (terminal.startswith("OK"), terminal),
        (document["healthy"], " ".join(document["problems"])),
        (page["isHealthy"], " ".join(page["problems"])),
    ]


@pytest.mark.parametrize(
    ("fields", "code", "cause"),
    [
        ({"Ready": False}, "daemons.router", "not ready"),
        ({"IsChanging": True}, "daemons.changing", "starting or stopping"),
        ({"MissingDaemons": ["proxy"]}, "daemons.proxy", "the proxy is configured, but is not running"),
        ({"HangingDaemons": ["plugin"]}, "daemons.plugin", "the plugin does not respond"),
        (
            {"FailingTasks": [{"Daemon": "plugin", "Task": "a", "Error": "b"}]},
            "daemons.task",
            "keeps failing",
        ),
        ({"PluginProblems": {"WaitingContainers": ["db"]}}, "daemons.waiting", "yet to start 1 container"),
        ({"PluginProblems": {"EgressFaults": ["nat6"]}}, "gateway.nat", "IPv6 NAT rule"),
        (_router(MissingAddress="192.0.2.1"), "daemons.host-address", "waiting for 192.0.2.1"),
        (_router(NameConflicts=[_HOST2 | {"Original": "a", "Copy": "b"}]), "names.copy", "b is a copy"),
        (_router(IsAdmitted=False), "daemons.revoked", "no longer a member"),
        (_router(Mtu=_MTU | {"Kept": 1400}), "connections.kept-mtu", "keep an MTU of 1400"),
        (_router(Mtu=_MTU | {"Kept": 1450}), "containers.mtu", "keep an MTU of 1450"),
        ({"DNS": _DNS | {"Error": "the port is in use"}}, "daemons.dns", "the port is in use"),
        ({"Storage": {"File": "db", "Disk": "vda", "FreeBytes": 0, "Error": ""}}, "daemons.storage", "full"),
        ({"DeviceProblems": [{"Device": "x", "Code": "detached"}]}, "devices.detached", "has taken x out"),
        ({"NetworkProblems": [_NETWORK]}, "networks.failed", "host2 cannot apply"),
        ({"OverlappingNetworks": [_OVERLAP]}, "networks.overlap", "overlaps network b"),
        ({"DuplicateAddresses": [_DUPLICATE]}, "containers.duplicate", "10.32.0.1 is used by"),
        ({"Exposures": [_EXPOSURE]}, "expose.address", "failed: no route"),
        (_ipam(1, Pause="unconfirmed-lease"), "daemons.addresses", "waiting for the majority"),
        (_ipam(1, PendingAllocates=["db"]), "daemons.addresses", "waiting for a free address"),
        (_ipam(Paxos={"Elector": True, "KnownNodes": 1, "Quorum": 2}), "daemons.addresses", "consensus"),
        (_ipam(Paxos={"Elector": False, "KnownNodes": 0, "Quorum": 0}), "daemons.addresses", "not divided"),
        (_ipam(1, Reserves=[_FULL]), "daemons.network-full", "on network shop: all are in use"),
    ],
)
def test_each_view_names_the_problem(
    fields: dict[str, Any], code: str, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    report = mesh_report(2) | fields
    (finding,) = _run_doctor(make_context(report=report, client=None), monkeypatch)
    assert finding.code == code and cause in finding.message and finding.why and finding.fix
    for is_ok, text in _read_views(report):
        assert not is_ok and text.count(finding.message) == 1


def _run_doctor(context: CheckContext, patch: pytest.MonkeyPatch, *probed: Finding) -> list[Finding]:
    """Return doctor's problems if its probes find only `probed`."""
    for name in runner.CATEGORIES:
        results = [finding for finding in probed if finding.category == name]
        patch.setitem(runner.CATEGORIES, name, lambda _, results=results: results)
    findings = (finding for name in runner.CATEGORIES for finding in runner.run_check(name, context))
    return [finding for finding in findings if finding.verdict >= Verdict.WARNING]


def test_a_probe_completes_a_finding_but_does_not_hide_it(monkeypatch: pytest.MonkeyPatch) -> None:
    context = make_context(report=mesh_report(2) | {"Ready": False})
    (reported,) = _run_doctor(context, monkeypatch, ok("daemons.router", "the router is running"))
    completed = replace(reported, fix=paste(Safe.ROUTER_LOG))
    assert _run_doctor(context, monkeypatch, completed) == [completed]


def test_doctor_does_not_repeat_a_fault_that_it_finds_repaired(monkeypatch: pytest.MonkeyPatch) -> None:
    report = mesh_report(2) | {"PluginProblems": {"EgressFaults": ["nat"]}}
    assert _run_doctor(make_context(report=report), monkeypatch) == []


def test_status_names_a_daemon_once_if_docker_also_misses_it() -> None:
    report = mesh_report(2) | {"MissingDaemons": ["plugin"]}
    assert len(reach_verdict(report, [explain_pending(Pending("", missing="plugin"))]).problems) == 1


def test_many_problems_of_one_kind_do_not_hide_another() -> None:
    report = mesh_report(2) | {"DuplicateAddresses": 13 * [_DUPLICATE], "Exposures": [_EXPOSURE]}
    *_, rest, exposure = reach_verdict(report, ()).problems
    assert rest.startswith("3 more of this kind") and "no route" in exposure


@pytest.mark.parametrize(
    "fields",
    [
        _ipam(),
        _ipam(Paxos={"Elector": True, "KnownNodes": 2, "Quorum": 2}),
        _ipam(1, 2, Reserves=[_FULL]),
        {"Exposures": [_EXPOSURE | {"Error": ""}]},
    ],
)
def test_no_view_gives_a_false_alarm(fields: dict[str, Any]) -> None:
    assert all(is_ok for is_ok, _ in _read_views(mesh_report(2) | fields))


def test_a_view_says_what_it_cannot_check() -> None:
    assert reach_verdict(mesh_report(2), ()).unchecked == []
    assert "not checked: Docker, any swarm plugin" in "".join(draw_hosts(mesh_report(2), None, width=200))
    (subject,) = reach_verdict(mesh_report(2) | _ipam(1, 2, Reserves=[_FULL]), ()).unchecked
    assert subject.startswith("whether other hosts have free addresses on network shop")


def test_the_page_gets_the_fix_of_a_problem_apart_from_its_text() -> None:
    page = make_overview(mesh_report(2) | {"MissingDaemons": ["plugin"]}, [])
    text = "the plugin is configured, but is not running. To fix it:"
    (alert,) = page["alerts"]
    assert alert["text"] == text and alert["steps"][0] == {"text": "", "command": "weave relaunch"}
    assert page["problems"][0].startswith(f"{text} weave relaunch  # ")


def test_the_page_gets_a_decision_as_prose_and_code() -> None:
    gone, *_ = make_overview(absent_host_report(seconds=GONE_AFTER_S), [])["hosts"]
    start, removal = gone["steps"]
    assert start == {"text": "Start it again.", "command": ""}
    assert removal["text"].startswith("Removing a host") and removal["text"].endswith("run:")
    assert removal["command"].startswith("weave rmpeer")
    remedy, decision = gone["fix"].splitlines()
    assert remedy == "# Start it again."
    assert decision.startswith("# Removing a host") and "weave rmpeer" in decision


def test_a_rule_that_fails_hides_no_other_finding_and_is_not_ok() -> None:
    report = absent_host_report()
    report["Exposures"] = [_EXPOSURE]
    before = {finding.code for finding in reach_verdict(report, []).findings}
    report["OverlappingNetworks"] = [{}]
    health = reach_verdict(report, [])
    assert {finding.code for finding in health.findings} == before | {"daemons.seen"}
    assert any("cannot check a part of the router's report" in problem for problem in health.problems)
