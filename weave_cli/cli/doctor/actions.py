"""Runs `weave doctor`, and prints its results."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS, is_change_in_progress, read_change_stamp
from weave_cli.base.error_codes import ExitStatus
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.remote_notice import say_where_to_run
from weave_cli.cli.doctor.runner import run_checks
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import root_session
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
        say_where_to_run(settings)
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
