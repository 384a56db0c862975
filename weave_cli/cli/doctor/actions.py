"""Runs `weave doctor` and `weave connectivity test`, and prints their results."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS, is_change_in_progress, read_change_stamp
from weave_cli.base.error_codes import ExitStatus
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.connectivity.results import TargetResult
from weave_cli.cli.doctor.connectivity.runner import run_test
from weave_cli.cli.doctor.runner import run_checks
from weave_cli.cli.framework.location import find_remote_host
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session, root_session
from weave_cli.cli.output.console import paint
from weave_cli.cli.output.wrapping import wrap, wrap_fix
from weave_cli.diagnosis.findings import Findings, Verdict, find_worst
from weave_cli.local.router_call import wait_for_router

_POLL_S: Final = 1.0
_CHANGE_LIMIT_S: Final = 60.0
_STYLES: Final = {
    Verdict.OK: "good",
    Verdict.NOTE: "note",
    Verdict.WARNING: "warn",
    Verdict.FAILURE: "failed",
}
#: ExitStatus.FAILURE means that the checks could not run.
_EXIT_STATUSES: Final = {Verdict.WARNING: ExitStatus.WARNINGS, Verdict.FAILURE: ExitStatus.BROKEN}


def doctor(*, wait: float | None, verbose: bool) -> int:
    with root_session() as (settings, progress):
        progress.progress("running checks")
        wait_for_router(settings, needs_docker=False)
        deadline = read_steady() + (wait or 0.0)
        while True:
            results = _run_between_changes(settings, progress)
            worst = find_worst(results)
            remaining_s = deadline - read_steady()
            if worst <= Verdict.NOTE or remaining_s <= 0:
                break
            progress.progress("waiting for all checks to pass")
            time.sleep(min(_POLL_S, remaining_s))
    rows = [
        {
            "category": category,
            "code": finding.code,
            "verdict": finding.verdict.label,
            "seen": finding.message,
            "why": finding.why,
            "mend": str(finding.fix),
        }
        for category, findings in results.items()
        for finding in findings
    ]
    lines = format_findings(results, fold=sys.stdout.isatty() and not verbose)
    text = "".join(f"{line}\n" for line in lines)
    get_output().emit("Findings", {"verdict": worst.label, "findings": rows}, text=text)
    if any(row["mend"] for row in rows):
        _say_where_to_run(settings)
    return _EXIT_STATUSES.get(worst, ExitStatus.SUCCESS)


def _run_between_changes(settings: Settings, reporter: Reporter) -> Findings:
    """Run the checks, but not during a relaunch, whose missing daemons are no fault."""
    deadline = read_steady() + _CHANGE_LIMIT_S
    for _ in range(2):  # a change can begin during the first run
        while is_change_in_progress() and read_steady() < deadline:
            reporter.progress(f"waiting: {CHANGE_IN_PROGRESS}")
            time.sleep(_POLL_S)
        stamp = read_change_stamp()
        results = run_checks(settings)
        if stamp == read_change_stamp() or find_worst(results) <= Verdict.NOTE:
            break
    return results


def _say_where_to_run(settings: Settings) -> None:
    """Only `weave` and `docker` follow DOCKER_HOST. Any other command would change the user's own machine."""
    if host := find_remote_host(settings):
        get_output().notice(f"Run these commands in a shell on {host}, where Docker runs.")


def format_findings(results: Findings, *, fold: bool = False) -> Iterator[str]:
    """Yield the lines of each category, then a summary. fold: only count the checks that pass."""
    width = max(map(len, results), default=0)
    for category, findings in results.items():
        listed = [finding for finding in findings if not fold or finding.verdict is not Verdict.OK]
        if passed := len(findings) - len(listed):
            yield f"{paint(category.ljust(width), 'strong')}  {paint(f'{passed} ok', 'good')}"
        else:
            yield paint(category, "strong")
        for finding in listed:
            label = finding.verdict.name if finding.verdict >= Verdict.WARNING else finding.verdict.label
            yield wrap(f"  {paint(label.ljust(7), _STYLES[finding.verdict])} ", finding.message)
            if finding.why:
                yield wrap("          why: ", finding.why)
            if finding.fix:
                yield wrap_fix("          fix: ", finding.fix)
        if not fold:
            yield ""
    if fold:
        yield ""
    counts = Counter(finding.verdict for findings in results.values() for finding in findings)
    yield ", ".join(
        f"{count} {verdict.label}{'s' if count > 1 and verdict is not Verdict.OK else ''}"
        for verdict, count in sorted(counts.items(), reverse=True)
    )


def connectivity(*, hosts: tuple[str, ...] | None) -> int:
    with docker_session() as (docker, settings, progress):
        results = run_test(docker, settings, progress, requested=hosts)
    text = "".join(f"{line}\n" for line in format_results(results))
    get_output().emit("Connectivity", {"targets": list(map(_to_json, results))}, text=text)
    if any(result.loss for result in results):
        _say_where_to_run(settings)
        return ExitStatus.BROKEN
    return ExitStatus.WARNINGS if any(result.notice for result in results) else ExitStatus.SUCCESS


def _to_json(result: TargetResult) -> dict[str, Any]:
    loss = result.loss and {
        "leg": result.loss.leg,
        "reason": result.loss.reason,
        "mend": str(result.loss.fix),
    }
    return {
        "host": result.host,
        "address": result.address,
        "probes": [
            {"probe": probe.probe, "passed": probe.passed, "detail": probe.detail} for probe in result.probes
        ],
        "loss": loss,
        "notice": result.notice,
        "network": result.network,
        "skipped": result.skipped,
    }


def format_results(results: Sequence[TargetResult]) -> Iterator[str]:
    for result in results:
        where = f" at {result.address}" if result.address else ""
        if result.network:
            where += f" on network {result.network}"
        yield paint(f"{result.host or 'this host'}{where}", "strong")
        for probe in result.probes:
            verdict = paint("ok    ", "good") if probe.passed else paint("FAILED", "failed")
            yield wrap(f"  {verdict} {probe.probe:<9} ", probe.detail)
        if result.skipped:
            yield wrap("  not tested: ", result.skipped)
        if result.loss is not None:
            yield wrap(f"  lost at {paint(result.loss.leg, 'strong')}: ", result.loss.reason)
            yield wrap_fix("  check: ", result.loss.fix)
        if result.notice:
            yield wrap(f"  {paint('WARNING', 'warn')} ", result.notice)
    failed = sum(result.loss is not None for result in results)
    yield f"{failed} of {len(results)} FAILED" if failed else f"all {len(results)} ok"
