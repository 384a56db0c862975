"""Findings of `weave doctor` as text; colors only on a terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from weave_cli.doctor.findings import Category, Finding, Verdict
from weave_cli.output.console import Span
from weave_cli.output.wrapping import wrap

_STYLES: Final = {
    Verdict.OK: "green",
    Verdict.NOTE: "cyan",
    Verdict.WARNING: "yellow",
    Verdict.FAILURE: "bold red",
}
_WIDTH: Final = max(len(verdict.word) for verdict in Verdict)
_INDENT: Final = " " * (_WIDTH + 3)


def lay_out(categories: Iterable[Category], width: int | None = None) -> Iterator[Sequence[Span]]:
    """The lines with their styles: each category, then a summary."""
    counts: Counter[Verdict] = Counter()
    for category in categories:
        yield [("bold", category.name)]
        for finding in category.findings:
            counts[finding.verdict] += 1
            yield from _lay_out(finding, width)
        yield []
    named = [
        f"{counts[verdict]} {verdict.word}{'s' if counts[verdict] > 1 and verdict is not Verdict.OK else ''}"
        for verdict in reversed(Verdict)
        if counts[verdict]
    ]
    yield [("", ", ".join(named) or "nothing was looked at")]


def _lay_out(finding: Finding, width: int | None) -> Iterator[Sequence[Span]]:
    word = finding.verdict.word
    loud = word.upper() if finding.verdict >= Verdict.WARNING else word
    label = [("", "  "), (_STYLES[finding.verdict], f"{loud:<{_WIDTH}}"), ("", " ")]
    yield from wrap(label, finding.seen, width)
    if finding.why:
        yield from wrap([("", f"{_INDENT}why: ")], finding.why, width)
    if finding.mend:
        is_sentence = finding.mend.split()[0].istitle()
        yield from wrap([("", f"{_INDENT}fix: ")], finding.mend, width, is_command=not is_sentence)
