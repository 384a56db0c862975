"""What the router answers to `weave rejoin`."""

from __future__ import annotations

from enum import StrEnum


class Rejoined(StrEnum):
    """What it did."""

    NOTHING = "nothing"
    """Nothing keeps this host out of the mesh."""
    ACCEPTED = "accepted"
    """Others keep the addresses that they took over."""
    RENAMED = "renamed"
    """The router has another name from its next start on."""
