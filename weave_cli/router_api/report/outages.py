"""The report's record of past outages."""

from __future__ import annotations

from typing import Final, TypedDict

#: A router remembers this many outages.
MAX_OUTAGES: Final = 1000


class HostOutages(TypedDict):
    """The outages of one host, or of the link to it. `Seconds` is their sum."""

    Name: str
    NickName: str
    Count: int
    Seconds: int
    LongestSeconds: int
    SecondsSinceLast: int


class Outages(TypedDict):
    """The outages that have ended since the router started."""

    Count: int
    Seconds: int
    LastDay: list[HostOutages]
