"""Durations such as 30s, 2m, 1m30s and 500ms. A plain number means seconds."""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.errors import UsageError

_UNITS_S: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)(ms|s|m|h)")
_BARE: Final = re.compile(r"[0-9]+(?:\.[0-9]+)?")

#: Limits of `--ephemeral`.
MIN_LEASE_S: Final = 10
MAX_LEASE_S: Final = 7 * 86400


def looks_like_duration(text: str) -> bool:
    return bool(_BARE.fullmatch(text) or re.fullmatch(f"(?:{_PART.pattern})+", text))


def parse_duration(text: str) -> float:
    """Return the duration in seconds. Raises UsageError."""
    if not looks_like_duration(text):
        raise UsageError(f"invalid duration {text!r}", hint="Use a value such as 30s, 2m or 1m30s.")
    if _BARE.fullmatch(text):
        return float(text)
    return sum(float(number) * _UNITS_S[unit] for number, unit in _PART.findall(text))


def parse_lease(text: str) -> int:
    """Return the value of `--ephemeral` in seconds. Raises UsageError."""
    seconds = parse_duration(text)
    if not MIN_LEASE_S <= seconds <= MAX_LEASE_S:
        raise UsageError(f"duration out of range: {text}", hint="Use a value from 10s to 168h.")
    return round(seconds)


def format_duration(seconds: float) -> str:
    """Format in seconds, such as `90s` or `0.5s`."""
    return f"{seconds:g}s"


def describe_duration(seconds: int) -> str:
    """Format in the largest unit that fits at least twice, such as `5 min`."""
    for size, unit in ((86400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 2 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


def format_milliseconds(value: float) -> str:
    """Format with about three significant digits."""
    return f"{value:.{2 if value < 10 else 1 if value < 100 else 0}f}"
