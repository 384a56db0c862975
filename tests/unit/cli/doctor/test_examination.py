"""What doctor concludes when Docker or another host does not answer."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import name_of
from tests.unit.router_api.report.test_host_states import troubled_report
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.examination import run_check
from weave_cli.cli.doctor.findings import Verdict
from weave_cli.cli.doctor.peer_facts import PeerFacts


@pytest.mark.parametrize("category", ["image", "daemons", "ports", "plugin", "containers", "leftovers"])
def test_checks_that_need_docker_are_skipped(category: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weave_cli.cli.doctor.checks.daemons.is_plugin_listening", lambda: False)
    monkeypatch.setattr("weave_cli.cli.doctor.checks.daemons.find_proxy", lambda: None)
    found = list(run_check(category, Circumstances(settings=read_settings({}), report=None)))
    assert {(one.verdict, one.mend) for one in found} == {(Verdict.NOTE, "")}
    assert all("not checked" in one.seen for one in found)


def test_host_that_does_not_respond_is_not_taken_for_another_router() -> None:
    peers = tuple(PeerFacts(name=name_of(host), nickname=f"host{host}", skew_s=None) for host in (7, 8))
    around = Circumstances(settings=read_settings({}), report=troubled_report(8), peers=peers)
    silent, other = run_check("clocks", around)
    assert silent.seen == "the clock of host7 was not checked: it does not respond"
    assert "Weave Net" in other.seen
