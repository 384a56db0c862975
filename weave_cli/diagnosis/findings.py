"""The result of a check: verdict, message, why it matters, and how to fix it. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

from weave_cli.base.fixes import NO_FIX, Fix


class Verdict(IntEnum):
    """The outcome of a check, ordered by severity. A note is information, not a problem."""

    OK = 0
    NOTE = 1
    WARNING = 2
    FAILURE = 3

    @property
    def label(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One line of doctor's output."""

    code: str
    """Identifies the check for scripts, and never changes."""
    verdict: Verdict
    message: str
    why: str = ""
    fix: Fix = NO_FIX


#: Findings by category.
Findings = Mapping[str, Sequence[Finding]]


def ok(code: str, message: str) -> Finding:
    return Finding(code=code, verdict=Verdict.OK, message=message)


def note(code: str, message: str, *, why: str = "", fix: Fix = NO_FIX) -> Finding:
    return Finding(code=code, verdict=Verdict.NOTE, message=message, why=why, fix=fix)


def warning(code: str, message: str, *, why: str, fix: Fix) -> Finding:
    return Finding(code=code, verdict=Verdict.WARNING, message=message, why=why, fix=fix)


def failure(code: str, message: str, *, why: str, fix: Fix) -> Finding:
    return Finding(code=code, verdict=Verdict.FAILURE, message=message, why=why, fix=fix)


def merge_by_cause(entries: Iterable[tuple[object, str, Finding]]) -> Iterator[Finding]:
    """Yield one finding for each cause. An entry has a cause, a network, and that network's finding."""
    groups: dict[object, list[tuple[str, Finding]]] = {}
    for cause, network, finding in entries:
        groups.setdefault((cause, finding.code, finding.verdict), []).append((network, finding))
    for (_, first), *rest in groups.values():
        others = ", ".join(network for network, _ in rest)
        yield replace(first, message=f"{first.message}; the same applies to {others}") if rest else first


def find_worst(results: Findings) -> Verdict:
    return max((finding.verdict for group in results.values() for finding in group), default=Verdict.OK)
