"""Durations as users write them: 30s, 2m, 1m30s, 500ms; a plain number is seconds."""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.errors import UsageError

_UNITS_S: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)(ms|s|m|h)")
_BARE: Final = re.compile(r"[0-9]+(?:\.[0-9]+)?")


def looks_like_duration(text: str) -> bool:
    """Whether it can be parsed."""
    return bool(_BARE.fullmatch(text) or re.fullmatch(f"(?:{_PART.pattern})+", text))


def parse_duration(text: str) -> float:
    """Seconds; raises UsageError that names the text."""
    if not looks_like_duration(text):
        raise UsageError(f"{text!r} is no length of time", hint="It looks like 30s, 2m or 1m30s.")
    if _BARE.fullmatch(text):
        return float(text)
    return sum(float(number) * _UNITS_S[unit] for number, unit in _PART.findall(text))


def format_duration(seconds: float) -> str:
    """Short form, such as 90s or 0.5s."""
    return f"{seconds:g}s"


def describe_duration(seconds: int) -> str:
    """In the largest unit that fits, as `5 min`."""
    for size, unit in ((86400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 2 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


def format_milliseconds(value: float) -> str:
    """Three digits are enough to compare."""
    return f"{value:.{2 if value < 10 else 1 if value < 100 else 0}f}"
