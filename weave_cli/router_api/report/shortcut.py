"""The part of the router's report about the shortcut around the bridge."""

from __future__ import annotations

from enum import StrEnum
from typing import NotRequired, TypedDict


class ObstacleCode(StrEnum):
    """Why all frames of a network pass its bridge."""

    FILTERED = "filtered"
    """Another program's rules apply to the network's frames."""
    TRACKED = "tracked"
    """br_netfilter tracks the network's connections, because the host translates addresses."""
    CAPTURED = "captured"
    """The bridge is in promiscuous mode, as during a packet capture."""
    UNSUPPORTED = "unsupported"


class ShortcutObstacle(TypedDict):
    Bridge: str
    Code: str
    """An ObstacleCode."""
    Detail: str
    """The rule, or the kernel's error."""


class ShortcutReport(TypedDict):
    Enabled: bool
    Flows: int
    """How many pairs of source and destination MAC address bypass a bridge."""
    Obstacles: list[ShortcutObstacle]
    IsUnneeded: NotRequired[bool]
    """Present while the shortcut does not run because the host does not filter bridges."""
