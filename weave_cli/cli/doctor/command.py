"""The command doctor."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from typing import Final

from weave_cli.base.error_codes import ExitStatus
from weave_cli.cli.doctor.findings import Findings, Verdict, find_worst
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import duration_option
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import root_session
from weave_cli.cli.output.console import choose_paint
from weave_cli.cli.output.wrapping import wrap

_POLL_S: Final = 1.0
_COLOURS: Final = {
    Verdict.OK: "good",
    Verdict.NOTE: "note",
    Verdict.WARNING: "warn",
    Verdict.FAILURE: "failed",
}
#: ExitStatus.FAILURE means that the checks could not run.
_STATUSES: Final = {Verdict.WARNING: ExitStatus.WARNINGS, Verdict.FAILURE: ExitStatus.BROKEN}


@command("doctor")
@duration_option("--wait", bare="1m", help="Repeat until all is well, for at most TIME (default 1m)")
def doctor(*, wait: float | None) -> int:
    """Find problems on this host and between hosts.

    Says how to fix each problem, and changes nothing. Before the first launch, it tells whether a launch
    would succeed. Exit status: 0 all is well, 10 there are warnings, 11 something is broken, 1 the checks
    could not run.
    """
    with root_session() as (settings, progress):
        from weave_cli.cli.doctor.examination import examine

        progress.progress("looking")
        deadline = time.monotonic() + (wait or 0.0)
        while True:
            seen = examine(settings)
            worst, left_s = find_worst(seen), deadline - time.monotonic()
            if worst <= Verdict.NOTE or left_s <= 0:
                break
            progress.progress("waiting until all is well")
            time.sleep(min(_POLL_S, left_s))
    findings = [
        {"category": category, **asdict(one), "verdict": one.verdict.word}
        for category, found in seen.items()
        for one in found
    ]
    text = "".join(f"{line}\n" for line in lay_out(seen))
    get_output().answer("Findings", {"verdict": worst.word, "findings": findings}, text=text)
    return _STATUSES.get(worst, ExitStatus.SUCCESS)


def lay_out(seen: Findings) -> Iterator[str]:
    """Each category, then a summary."""
    paint, counts = choose_paint(), Counter[Verdict]()
    for category, found in seen.items():
        yield paint(category, "strong")
        for one in found:
            counts[one.verdict] += 1
            word = one.verdict.name if one.verdict >= Verdict.WARNING else one.verdict.word
            yield wrap(f"  {paint(word.ljust(7), _COLOURS[one.verdict])} ", one.seen)
            if one.why:
                yield wrap("          why: ", one.why)
            if one.mend:
                is_sentence = one.mend.split()[0].istitle()
                yield wrap("          fix: ", one.mend, is_command=not is_sentence)
        yield ""
    yield ", ".join(
        f"{count} {verdict.word}{'s' if count > 1 and verdict is not Verdict.OK else ''}"
        for verdict, count in sorted(counts.items(), reverse=True)
    )
