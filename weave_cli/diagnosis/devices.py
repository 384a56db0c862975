"""Devices that other programs have left broken. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.plurals import format_count
from weave_cli.router_api.report.devices import DeviceProblem, DeviceProblemCode

_TEXTS: Final = {
    DeviceProblemCode.MISSING_FILTERS: "tc filters are missing on {}, and cannot be restored",
    DeviceProblemCode.DETACHED: "another program has taken {} out of a weave bridge",
}


def describe_device_problems(problems: Sequence[DeviceProblem]) -> Iterator[str]:
    """Yield one line for each kind of problem."""
    for code, text in _TEXTS.items():
        if names := [problem["Device"] for problem in problems if problem["Code"] == code]:
            devices = names[0] if len(names) == 1 else format_count(len(names), "device")
            yield f"{text.format(devices)}; see 'weave doctor'"
