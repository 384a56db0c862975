"""Why containers cannot reach other machines. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.diagnosis.findings import SEE_DOCTOR, Finding, failure
from weave_cli.router_api.report.plugin_problems import EgressFault
from weave_cli.router_api.report.reports import Report

_EGRESS_TEXTS: Final[dict[str, str]] = {
    EgressFault.FORWARDING: "IPv4 forwarding is off",
    EgressFault.FORWARDING6: "IPv6 forwarding is off",
    EgressFault.NAT: f"Docker's IPv4 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
    EgressFault.NAT6: f"Docker's IPv6 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
}


def check_egress(report: Report) -> Iterator[Finding]:
    for fault in report.get("PluginProblems", {}).get("EgressFaults", ()):
        yield explain_egress_fault(fault).affecting(report["Router"]["Name"])


def explain_egress_fault(fault: str) -> Finding:
    message = f"containers cannot reach the outside: {_EGRESS_TEXTS.get(fault, fault)}"
    if fault in (EgressFault.NAT, EgressFault.NAT6):
        why = "replies cannot find them; a firewall script may have flushed the table"
        return failure("gateway.nat", message, why=why, fix=SEE_DOCTOR)
    why = "other machines cannot reach their published ports either"
    return failure("gateway.forwarding", message, why=why, fix=SEE_DOCTOR)
