"""Compares doctor's results between two releases."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

#: Codes of findings that may make doctor's exit status worse.
_NEW_FINDINGS: Final[Mapping[str, str]] = {
    "networks.overlap": "0.6.0 did not mention overlapping subnets, of which only one can get addresses",
}


class Diagnosis(NamedTuple):
    """Doctor's exit status, and the texts of its warnings and failures by code."""

    status: int
    problems: Mapping[str, str]

    def is_worse_than(self, reference: Diagnosis) -> bool:
        new = self.problems.keys() - reference.problems.keys()
        is_intended = bool(new) and new <= _NEW_FINDINGS.keys()
        return self.status > reference.status and not is_intended
