"""Doctor's checks read one snapshot of Docker."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import serving
from weave_cli.base.busy_containers import collect_busy
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.context import CheckContext, read_context, refresh_context
from weave_cli.engine import lookup

_CONTAINERS = 40
#: No process has this ID, so the checks skip the containers' namespaces.
_UNUSED_PID = 1 << 23
#: These need root.
_PRIVILEGED = ("kernel", "firewall")


@pytest.fixture
def docker(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as api:
        api.responses["/version"] = {"Version": "20.10.24", "ApiVersion": "1.41"}
        network = api.engine.add_network_row("shop", "weave", config=[{"Subnet": "10.48.0.0/24"}])
        for number in range(1, _CONTAINERS + 1):
            api.engine.add(f"c{number}", member_of=network, address=f"10.48.0.{number}", pid=_UNUSED_PID)
        yield api


@pytest.fixture
def context(docker: FakeDockerApi, monkeypatch: pytest.MonkeyPatch) -> Iterator[CheckContext]:
    # Only root can read the firewall.
    monkeypatch.setattr("weave_cli.cli.doctor.checks.gateway.has_lost_docker_rules", lambda _: False)
    report = mesh_report(2)
    report["DNS"] = {
        "Domain": "weave.local.",
        "Upstream": [],
        "Address": "172.17.0.1:53",
        "TTL": 1,
        "Entries": [],
    }
    answers = {
        "GET /report": (200, json.dumps(report)),
        "GET /ip": (200, '{"owned": []}'),
        "GET /discovery-subscriptions": (200, "{}"),
        **dict.fromkeys(("GET /network", "GET /discovery", "GET /inquiry/facts"), (200, "[]")),
    }
    with serving(answers) as router:
        context = read_context(docker.settings(WEAVE_HTTP_ADDR=router.address))
        assert context.docker_error is None
        yield context


def _run_checks(context: CheckContext) -> None:
    """Run the categories, each of which must get to its end."""
    names = (name for name in runner.CATEGORIES if name not in _PRIVILEGED)
    findings = [finding for name in names for finding in runner.run_check(name, context)]
    assert [finding.message for finding in findings if finding.code.endswith((".seen", ".unchecked"))] == []


def test_no_query_is_repeated(docker: FakeDockerApi, context: CheckContext) -> None:
    _run_checks(context)
    assert [request for request, count in Counter(docker.requests).items() if count > 1] == []
    assert _CONTAINERS < len(docker.requests) <= _CONTAINERS + 30


def test_locked_and_damaged_containers_are_asked_once_and_stop_no_check(
    docker: FakeDockerApi, context: CheckContext
) -> None:
    damaged = f"/containers/{docker.engine.containers['c9'].id}/json"
    docker.responses[damaged], docker.statuses[damaged] = {"message": "RWLayer is unexpectedly nil"}, 500
    with docker.engine.locked("c7"), collect_busy() as busy:
        _run_checks(context)
        assert len(lookup.list_running(context.docker)) == _CONTAINERS - 2
        assert docker.engine.waiting == list(busy.values()) == ["c7"]
    assert sum(request.endswith(damaged) for request in docker.requests) == 1


def test_a_repeated_check_sees_changes(docker: FakeDockerApi, context: CheckContext) -> None:
    assert len(lookup.list_running(context.docker)) == _CONTAINERS
    docker.engine.containers["c7"].status = "exited"
    assert len(lookup.list_running(context.docker)) == _CONTAINERS
    assert len(lookup.list_running(refresh_context(context).docker)) == _CONTAINERS - 1
