"""Clocks that are too far apart: the error between routers, and which host has the wrong time."""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.router_api.report.reports import Router

#: With a larger difference, routers refuse each other's DNS entries and close the connection.
CLOCK_SKEW_LIMIT_S: Final = 900
SET_CLOCK: Final = "timedatectl set-ntp true, or chronyc makestep"

_ERROR: Final = re.compile(r"clock skew of (-?[0-9]{1,20})s")


def format_skew_error(skew_s: int) -> str:
    """In the words of Go routers. skew_s: the peer's clock minus ours."""
    return f"host clock skew of {skew_s}s exceeds {CLOCK_SKEW_LIMIT_S}s limit"


def describe_skew(skew_s: float) -> str:
    """Such as `2 h ahead of`."""
    seconds = round(abs(skew_s))
    if seconds > CLOCK_SKEW_LIMIT_S:
        seconds = round(seconds / 60) * 60  # or 7199 s would be 119 min
    return f"{describe_duration(seconds)} {'ahead of' if skew_s > 0 else 'behind'}"


def explain_skew(error: str, router: Router) -> tuple[str, str] | None:
    """The meaning and the fix if the error is about clocks.

    Each side sees only a difference, so the majority decides which clock is wrong.
    """
    if (skew_s := _parse_skew(error)) is None:
        return None
    if len(router["Peers"]) > 1:
        return f"its clock is {describe_skew(skew_s)} the other hosts'", f"{SET_CLOCK} (there)"
    others = filter(None, (_parse_skew(host["Refusal"]) for host in router.get("RefusedHosts", ())))
    if sum(abs(other - skew_s) <= CLOCK_SKEW_LIMIT_S for other in others) > 1:
        return f"this host's clock is {describe_skew(-skew_s)} the other hosts'", f"{SET_CLOCK} (here)"
    return (
        f"the clocks differ: this host's is {describe_skew(-skew_s)} that host's",
        f"compare 'date -u' on both hosts; {SET_CLOCK} (where it is wrong)",
    )


def _parse_skew(error: str) -> int | None:
    match = _ERROR.search(error)
    return int(match[1]) if match else None
