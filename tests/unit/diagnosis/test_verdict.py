"""The terminal, `-o json`, the status page and the metrics give the same verdict."""

from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.mesh_reports import absent_host_report, mesh_report, name_of
from weave_cli.cli.status.host_table import draw_hosts
from weave_cli.cli.status.json_output import overview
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
        (document["healthy"], str(document["problems"])),
        (page["isHealthy"], str(page["problems"])),
    ]


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"Ready": False}, "not ready"),
        ({"MissingDaemons": ["proxy"]}, "the proxy is configured, but is not running"),
        ({"HangingDaemons": ["plugin"]}, "the plugin does not respond"),
        ({"FailingTasks": [{"Daemon": "plugin", "Task": "events", "Error": "OSError"}]}, "keeps failing"),
        ({"Exposures": [_EXPOSURE]}, "failed: no route"),
        (_ipam(Paxos={"Elector": True, "KnownNodes": 1, "Quorum": 2}), "awaiting consensus"),
        (_ipam(Paxos={"Elector": False, "KnownNodes": 0, "Quorum": 0}), "have not divided the range"),
        (_ipam(1, Reserves=[_FULL]), "on network shop: all are in use"),
    ],
)
def test_each_view_names_the_problem(fields: dict[str, Any], cause: str) -> None:
    for is_ok, text in _read_views(mesh_report(2) | fields):
        assert not is_ok and cause in text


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
    assert page["alerts"] == [{"text": text, "steps": [{"text": "", "command": "weave relaunch"}]}]
    assert page["problems"] == [f"{text} weave relaunch"]


def test_the_page_gets_a_decision_as_prose_and_code() -> None:
    gone, *_ = make_overview(absent_host_report(seconds=GONE_AFTER_S), [])["hosts"]
    start, removal = gone["steps"]
    assert start == {"text": "Start it again.", "command": ""}
    assert removal["text"].startswith("Removing a host") and removal["text"].endswith("run:")
    assert removal["command"].startswith("weave rmpeer")
    remedy, decision = gone["fix"].splitlines()
    assert remedy == "# Start it again."
    assert decision.startswith("# Removing a host") and "weave rmpeer" in decision
