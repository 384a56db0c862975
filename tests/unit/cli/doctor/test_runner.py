"""What doctor reports when Docker or another host is unreachable."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.fakes.mesh_reports import name_of, troubled_report
from tests.unit.cli.doctor.checks.support import make_context
from weave_cli.base.errors import DockerError
from weave_cli.base.fixes import advise
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.checks import daemons
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.cli.doctor.runner import run_check, run_checks
from weave_cli.diagnosis.findings import Finding, Verdict, ok, warning


@pytest.mark.parametrize("category", ["image", "daemons", "ports", "plugin", "containers", "leftovers"])
def test_checks_that_need_docker_are_skipped(category: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemons, "is_plugin_listening", lambda: False)
    monkeypatch.setattr(daemons, "find_proxy", lambda: None)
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
    monkeypatch.setattr(runner, "read_context", lambda _: make_context(client=None))
    (crash,), (other,) = run_checks(read_settings({})).values()
    assert (crash.code, crash.verdict, other.code) == ("first.seen", Verdict.FAILURE, "second.ran")
    assert "unexpected ValueError" in crash.message


@pytest.mark.parametrize(
    ("runs", "reported"),
    [
        ([[]], []),
        ([["address: web"], []], []),  # it was starting
        ([["address: web"], ["interface: db"]], []),  # then another one was stopping
        ([["address: web"], ["address: db"], []], []),
        ([["address: web"], ["address: web"]], ["address: web"]),
        ([["address: web", "address: db"], ["address: db"]], ["address: db"]),
        ([["address: for 1 s"], ["address: for 3 s"], ["address: for 5 s"]], ["address: for 5 s"]),
        ([["error"], []], []),  # a container was removed during the check
        ([["error"], ["address: web"], ["address: web"]], ["address: web"]),
        ([["error"], ["address: web"], []], []),
        ([["address: web"], ["error"], ["address: web"]], ["address: web"]),
        ([["address: web"], ["error"], ["error"]], ["address: web"]),
        ([["error"], ["error"]], ["cannot check: error"]),
    ],
)
def test_only_a_problem_that_lasts_is_reported(
    runs: list[list[str]], reported: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    remaining = list(runs)

    def check(_: CheckContext) -> Iterator[Finding]:
        for text in remaining.pop(0):
            if text == "error":
                raise DockerError(text)
            yield warning(text.partition(":")[0], text, why="", fix=advise(""))

    monkeypatch.setattr(runner, "CATEGORIES", {"containers": check})
    monkeypatch.setattr(runner, "read_context", lambda _: make_context())
    monkeypatch.setattr(runner.time, "sleep", lambda _: None)
    findings = run_checks(read_settings({})).get("containers", ())
    assert ([finding.message for finding in findings], remaining) == (reported, [])
