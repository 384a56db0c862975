"""The result of a check: verdict, message, why it matters, and how to fix it. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from weave_cli.base.fixes import NO_FIX, Fix, Message, Safe, paste

#: The fix of a problem about which only doctor, with its probes, can say more.
SEE_DOCTOR: Final = paste(Safe.DOCTOR)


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
    """One line of doctor's output. The other views show those that affect a host."""

    code: str
    """Identifies the check for scripts, and never changes."""
    verdict: Verdict
    message: str
    why: str = ""
    fix: Fix = NO_FIX
    affected: frozenset[str] = frozenset()
    """The peer names of the hosts that count as unhealthy because of it."""

    @property
    def category(self) -> str:
        return self.code.partition(".")[0]

    def affecting(self, *peer_names: str) -> Finding:
        return replace(self, affected=frozenset(peer_names))

    def summarize(self) -> str:
        """Return the message and the fix as one text, for views that have no line for each."""
        if self.fix == SEE_DOCTOR:
            return f"{self.message}; see '{self.fix}'"
        if self.fix.commands:
            return Message(f"{self.message}. To fix it:", self.fix)
        if any(comment.command for comment in self.fix.comments):
            return Message(f"{self.message}.", self.fix)
        sentences = [self.message, *(text[0].upper() + text[1:] for text, _ in self.fix.comments)]
        return Message(" ".join([*(f"{text.rstrip('.')}." for text in sentences[:-1]), sentences[-1]]))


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


def combine(probed: Sequence[Finding], reported: Sequence[Finding]) -> list[Finding]:
    """Join the results of probes and of the report. Of a code that both have, keep one side.

    That is the side with the worse verdict, or else the probe, which knows more.
    """
    probed_worst, reported_worst = _map_worst(probed), _map_worst(reported)
    kept = {code for code, worst in probed_worst.items() if worst >= reported_worst.get(code, Verdict.OK)}
    return [
        *(finding for finding in probed if finding.code in kept),
        *(finding for finding in reported if finding.code not in kept),
    ]


def _map_worst(findings: Iterable[Finding]) -> dict[str, Verdict]:
    return {finding.code: finding.verdict for finding in sorted(findings, key=lambda each: each.verdict)}


def find_worst(results: Findings) -> Verdict:
    return max((finding.verdict for group in results.values() for finding in group), default=Verdict.OK)
