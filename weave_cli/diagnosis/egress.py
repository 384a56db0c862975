"""Why containers cannot reach other machines. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.router_api.report.plugin_problems import EgressFault

_EGRESS_TEXTS: Final[dict[str, str]] = {
    EgressFault.FORWARDING: "IPv4 forwarding is off",
    EgressFault.FORWARDING6: "IPv6 forwarding is off",
    EgressFault.NAT: f"Docker's IPv4 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
    EgressFault.NAT6: f"Docker's IPv6 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
}


def describe_egress_fault(fault: str) -> str:
    return f"containers cannot reach the outside: {_EGRESS_TEXTS.get(fault, fault)}"
