"""Checks the host's own addresses on weave networks, and whether it resolves names there."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.cli.doctor.checks.exposure_routing import check_admitted_hosts, check_exposed_routes
from weave_cli.cli.doctor.checks.gateway import advise_on_forwarding
from weave_cli.cli.doctor.checks.host_names import check_host_names
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.exposures import assess_exposure, name_network
from weave_cli.diagnosis.findings import Finding, Verdict, warning
from weave_cli.host.system.sysctls import list_disabled_forwarding


def check_exposures(context: CheckContext) -> Iterator[Finding]:
    if context.report is None:
        return
    for exposure in context.report.get("Exposures", ()):
        yield from check_admitted_hosts(exposure, context.report["Router"], context.peers)
        routes = list(check_exposed_routes(exposure))
        yield from routes
        if any(finding.verdict is Verdict.FAILURE for finding in routes):
            continue  # the router's error has the same cause
        yield assess_exposure(exposure)
        if exposure["Error"]:
            continue
        for sysctl in list_disabled_forwarding(exposure["AllowFrom"]):
            yield warning(
                "expose.forwarding",
                f"{sysctl} is 0",
                why=f"the machines of --allow-from cannot reach network {name_network(exposure)}",
                fix=advise_on_forwarding(sysctl),
            )
        if exposure["DNSServer"]:
            yield check_host_names(exposure, context.report)
