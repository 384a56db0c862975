"""`weave status` on a terminal, `weave status services`, and the views of an unreachable host."""

from __future__ import annotations

import json

import pytest

from tests.documents import read_document
from tests.fakes.container_reports import make_container
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.cli.status import pages
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.services import describe_losses
from weave_cli.router.http.status_page import make_overview
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.report.reports import Report

Output = pytest.CaptureFixture[str]

_DETAILS = "        Version: 0.1.0\n"


def _make_report(*, is_silent: bool) -> Report:
    """host2 has the database, host3 runs Weave Net, and host4 publishes nothing."""
    report = mesh_report(4, is_encrypted=True)
    if is_silent:
        report["Router"]["SilentPeers"] = [
            {"Name": name_of(2), "NickName": "host2", "Address": "10.0.0.2", "Seconds": 40}
        ]
    names = (("db", 2, "d" * 64, 3), ("nas", 2, "weave:extern", 4), ("old", 3, "0" * 64, 5))
    report["DNS"] = {
        "Domain": "weave.local.",
        "Upstream": [],
        "Address": "",
        "TTL": 1,
        "Entries": [
            {
                "Hostname": f"{name}.weave.local.",
                "Origin": name_of(host),
                "ContainerID": owner,
                "Address": f"10.48.0.{number}",
                "Version": 0,
                "Tombstone": 0,
            }
            for name, host, owner, number in names
        ],
        "Containers": [
            {**make_container(1, "a" * 64, "10.48.0.1", "api-1", service="api"), "Project": "shop"},
            {
                **make_container(1, "b" * 64, "10.48.0.2", "api-2", service="api", health=Health.UNHEALTHY),
                "Project": "shop",
            },
            make_container(2, "d" * 64, "10.48.0.3", "db", health=Health.HEALTHY),
        ],
        "Services": [{"Origin": name_of(1), "Project": "shop", "Service": "on-a-bridge", "Networks": []}],
    }
    return report


@pytest.fixture
def terminal(api: CannedRouterApi, capsys: Output, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(pages, "_check_pending", lambda _: [])


def _run(api: CannedRouterApi, report: Report, line: str, capsys: Output, *, is_tty: bool = True) -> str:
    api.answers = {
        "GET /report": (200, json.dumps(report)),
        "GET /status": (200, _DETAILS),
        "GET /network": (200, "[]"),
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.stdout.isatty", lambda: is_tty)
        assert root.run(["status", *line.split()]) == 0
    return capsys.readouterr().out


pytestmark = pytest.mark.usefixtures("terminal")


def test_a_terminal_gets_the_details_only_on_request(api: CannedRouterApi, capsys: Output) -> None:
    report = _make_report(is_silent=False)
    lines = _run(api, report, "", capsys).splitlines()
    assert [line.split()[0] for line in lines[:-2]] == ["OK", "HOST", "host2", "host3", "host4"]
    assert lines[-2] == "encrypted; 0 shared networks, 4 containers"
    assert _DETAILS in _run(api, report, "--details", capsys)
    for line in ("", "--details"):
        assert _run(api, report, line, capsys, is_tty=False) == f"\n{_DETAILS}\n"


def test_a_terminal_still_shows_who_needs_the_old_password(api: CannedRouterApi, capsys: Output) -> None:
    report = _make_report(is_silent=False)
    report["Router"]["OldPasswordUsers"] = [{"Name": name_of(3), "NickName": "host3"}]
    assert "\nOldPassword: used by host3\n" in _run(api, report, "", capsys)


def test_the_page_says_what_is_not_known(api: CannedRouterApi, capsys: Output) -> None:
    assert _run(api, _make_report(is_silent=False), "services", capsys).splitlines() == [
        "PROJECT  SERVICE  HOST   STATE      CONTAINERS",
        "shop     api      host1  unhealthy  api-1 (running), api-2",
        "-        db       host2  healthy    db",
        "-        old      host3  unknown    old",
        "",
        "No containers on weave networks are known for: host4.",
    ]


@pytest.mark.parametrize(("is_silent", "health"), [(False, "healthy"), (True, "unreachable")])
def test_all_views_agree_on_a_hosts_containers(
    api: CannedRouterApi, capsys: Output, is_silent: bool, health: str
) -> None:
    report = _make_report(is_silent=is_silent)
    for page in ("dns", "services"):
        (row,) = (line for line in _run(api, report, page, capsys).splitlines() if " db" in line)
        assert health in row.split()
    names = read_document(_run(api, report, "dns -o json", capsys))["data"]
    assert [entry["health"] for entry in names["entries"]] == [health, None, None]
    assert [record["health"] for record in names["containers"]] == [None, "unhealthy", health]
    web = make_overview(report, [])
    assert (
        next(host for host in web["hosts"] if host["label"] == "host2")["containers"][0]["health"] == health
    )

    verdict = read_document(_run(api, report, "-o json", capsys))["data"]["verdict"]
    for lines in (_run(api, report, "", capsys).splitlines(), verdict["problems"], web["problems"]):
        assert ("lost with host2: db" in lines) == is_silent


def test_a_restarting_router_does_not_make_its_services_seem_stopped(
    api: CannedRouterApi, capsys: Output
) -> None:
    report = _make_report(is_silent=False)
    report["DNS"]["FormerContainers"] = [report["DNS"]["Containers"].pop()]
    assert "-\tdb\thost2\tunknown\tdb\n" in _run(api, report, "services", capsys, is_tty=False)


@pytest.mark.parametrize(("network", "losses"), [("key:shop", []), ("key:blog", ["lost with host2: db"])])
def test_only_a_service_on_the_same_network_is_a_replica(network: str, losses: list[str]) -> None:
    report = _make_report(is_silent=True)
    other = make_container(1, "e" * 64, "10.48.0.9", "db")
    other["Endpoints"][0]["NetworkID"] = network
    report["DNS"]["Containers"].append(other)
    assert describe_losses(report, list_hosts(report)) == losses
