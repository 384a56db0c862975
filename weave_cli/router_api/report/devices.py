"""The report's section on devices that other programs have changed. No I/O."""

from __future__ import annotations

from enum import StrEnum
from typing import TypedDict


class DeviceProblemCode(StrEnum):
    MISSING_FILTERS = "missing-filters"
    DETACHED = "detached"


class DeviceProblem(TypedDict):
    """A change that the router does not or cannot undo."""

    Device: str
    Code: str
    """A DeviceProblemCode."""
