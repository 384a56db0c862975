"""Finds the command in a fix, for tests that show that a remedy works."""

from __future__ import annotations

import re

#: Introduces the command of a decision.
RUN = ", run: "


def decided(fix: object, containing: str = "") -> str:
    """Return the command of a decision, as a user who accepts its cost would copy it.

    fix: a `Fix`, or a `mend`. Of several decisions, this takes the first whose text has `containing`.
    """
    comments = re.split(r"(?:^|  )#(?: >>>)? ", str(fix))[1:]
    decisions = [comment for comment in comments if RUN in comment and containing in comment]
    assert decisions, f"no such decision in: {fix}"
    return decisions[0].partition(RUN)[2]


def accepted(fix: object) -> str:
    """Return a fix of either kind as a line that acts: as it is, or else its first decision."""
    return decided(fix) if str(fix).startswith("#") else str(fix)


def fill_in(fix: str, address: str) -> str:
    """Complete a firewall fix that asks for the other host's address. Any other fix stays as it is."""
    return fix.partition("ADDRESS of each, run: ")[2].replace("ADDRESS", address) or fix
