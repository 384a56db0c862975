"""Devices that other programs have left broken. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.plurals import format_count
from weave_cli.diagnosis.findings import SEE_DOCTOR, Finding, failure
from weave_cli.router_api.report.devices import DeviceProblemCode
from weave_cli.router_api.report.reports import Report

#: The finding's code and message for each problem.
_KINDS: Final = {
    DeviceProblemCode.MISSING_FILTERS: (
        "devices.filters",
        "tc filters are missing on {}, and cannot be restored",
    ),
    DeviceProblemCode.DETACHED: ("devices.detached", "another program has taken {} out of a weave bridge"),
}


def check_reported_devices(report: Report) -> Iterator[Finding]:
    """Yield one finding for each kind of problem."""
    for kind, (code, text) in _KINDS.items():
        if names := [row["Device"] for row in report.get("DeviceProblems", ()) if row["Code"] == kind]:
            message = text.format(names[0] if len(names) == 1 else format_count(len(names), "device"))
            finding = failure(code, message, why="traffic there is lost, or not isolated", fix=SEE_DOCTOR)
            yield finding.affecting(report["Router"]["Name"])
