"""What doctor reports when Docker or another host is unreachable."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import name_of, troubled_report
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Verdict, ok
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.cli.doctor.runner import run_check, run_checks


@pytest.mark.parametrize("category", ["image", "daemons", "ports", "plugin", "containers", "leftovers"])
def test_checks_that_need_docker_are_skipped(category: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weave_cli.cli.doctor.checks.daemons.is_plugin_listening", lambda: False)
    monkeypatch.setattr("weave_cli.cli.doctor.checks.daemons.find_proxy", lambda: None)
    findings = list(run_check(category, CheckContext(settings=read_settings({}), report=None)))
    assert {(finding.verdict, str(finding.fix)) for finding in findings} == {(Verdict.NOTE, "")}
    assert all("not checked" in finding.message for finding in findings)


def test_unresponsive_host_is_not_mistaken_for_weave_net() -> None:
    peers = tuple(PeerFacts(name=name_of(host), nickname=f"host{host}", skew_s=None) for host in (7, 8))
    context = CheckContext(settings=read_settings({}), report=troubled_report(8), peers=peers)
    silent, other = run_check("clocks", context)
    assert silent.message == "the clock of host7 was not checked: it does not respond"
    assert "Weave Net" in other.message


def test_check_that_crashes_is_reported_and_the_others_run(monkeypatch: pytest.MonkeyPatch) -> None:
    checks = {
        "first": lambda _: [ok("first.port", str(int("ssh")))],
        "second": lambda _: [ok("second.ran", "")],
    }
    monkeypatch.setattr(runner, "CATEGORIES", checks)
    monkeypatch.setattr(runner, "read_context", lambda _: None)
    (crash,), (other,) = run_checks(read_settings({})).values()
    assert (crash.code, crash.verdict, other.code) == ("first.seen", Verdict.FAILURE, "second.ran")
    assert "unexpected ValueError" in crash.message
