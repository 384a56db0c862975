"""The result of a check: verdict, what was seen, why it matters, and how to fix it. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum


class Verdict(IntEnum):
    """Ordered by severity. A note is information, not a problem."""

    OK = 0
    NOTE = 1
    WARNING = 2
    FAILURE = 3

    @property
    def word(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One line of the report.

    code: identifies the check for scripts, and never changes. mend: commands that fix it, if necessary with a
    note. why and mend are empty if all is well.
    """

    code: str
    verdict: Verdict
    seen: str
    why: str = ""
    mend: str = ""


#: By category.
Findings = Mapping[str, Sequence[Finding]]


def ok(code: str, seen: str) -> Finding:
    return Finding(code=code, verdict=Verdict.OK, seen=seen)


def note(code: str, seen: str, *, why: str = "", mend: str = "") -> Finding:
    return Finding(code=code, verdict=Verdict.NOTE, seen=seen, why=why, mend=mend)


def warning(code: str, seen: str, *, why: str, mend: str) -> Finding:
    return Finding(code=code, verdict=Verdict.WARNING, seen=seen, why=why, mend=mend)


def failure(code: str, seen: str, *, why: str, mend: str) -> Finding:
    return Finding(code=code, verdict=Verdict.FAILURE, seen=seen, why=why, mend=mend)


def find_worst(seen: Findings) -> Verdict:
    return max((one.verdict for found in seen.values() for one in found), default=Verdict.OK)
