"""`weave status dns` shows network, service and health on a terminal and in JSON, but not in a pipe."""

from __future__ import annotations

import json

import pytest

from tests.fakes.container_reports import make_container
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.router_api.container_records import Health

Output = pytest.CaptureFixture[str]

_API, _DB, _OLD = "a" * 64, "d" * 64, "0" * 64


@pytest.fixture(autouse=True)
def _report(api: CannedRouterApi) -> None:
    report = mesh_report(2)
    report["DNS"] = {
        "Domain": "weave.local.",
        "Upstream": [],
        "Address": "",
        "TTL": 1,
        "Entries": [
            {
                "Hostname": f"{name}.weave.local.",
                "Origin": name_of(2),
                "ContainerID": owner,
                "Address": address,
                "Version": 0,
                "Tombstone": 0,
            }
            for name, owner, address in (("api-1", _API, "10.48.0.1"), ("old", _OLD, "10.32.0.1"))
        ],
        "Containers": [
            make_container(
                2, _API, "10.48.0.1", "api-1", "api", _API[:12], service="api", health=Health.PAUSED
            ),
            make_container(1, _DB, "10.48.0.2", "db\x1b[2J", service="sql"),
        ],
    }
    api.answers = {"GET /report": (200, json.dumps(report)), "GET /status/dns": (200, "the router's page\n")}


def test_terminal_gets_a_table_and_a_pipe_the_routers_page(
    capsys: Output, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert root.run(["status", "dns"]) == 0
    assert capsys.readouterr().out == "the router's page\n"
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["status", "dns"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "CONTAINER     HOST   NETWORK  SERVICE  HEALTH  ADDRESS    NAMES",
        "000000000000  host2  -        -        -       10.32.0.1  old.weave.local",
        "aaaaaaaaaaaa  host2  shop     api      paused  10.48.0.1  api-1.weave.local, api",
        "dddddddddddd  host1  shop     sql      -       10.48.0.2  db\\x1b[2J",
    ]


def test_json_has_health_and_the_names_on_each_network(capsys: Output) -> None:
    assert root.run(["status", "dns", "-o", "json"]) == 0
    data = json.loads(capsys.readouterr().out)["data"]
    assert [(entry["network"], entry["service"], entry["health"]) for entry in data["entries"]] == [
        ("shop", "api", "paused"),
        (None, None, None),
    ]
    assert data["containers"][1]["health"] is None
    assert data["containers"][0]["endpoints"] == [
        {"network": "shop", "addresses": ["10.48.0.1"], "names": ["api-1", "api", _API[:12]]}
    ]
