"""Reports the outages of the last day. They are over, so this is only a note."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.cli.doctor.findings import Finding, note
from weave_cli.router_api.report.mesh import Router
from weave_cli.router_api.report.outages import describe_outages


def check_outages(router: Router) -> Iterator[Finding]:
    if message := describe_outages(router.get("Outages")):
        yield note("connections.outages", message)
