"""Reports the outages of the last day. They are over, so this is only a note."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.diagnosis.findings import Finding, note
from weave_cli.diagnosis.outages import describe_outages
from weave_cli.router_api.report.mesh import Router


def check_outages(router: Router) -> Iterator[Finding]:
    if message := describe_outages(router.get("Outages")):
        yield note("connections.outages", message)
