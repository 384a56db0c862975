"""The problems that only the plugin can see, with the texts that all views show. No I/O."""

from __future__ import annotations

from enum import StrEnum
from typing import Final, TypedDict

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.plurals import abbreviate, format_count


class EgressFault(StrEnum):
    """Why containers cannot reach other machines. The values are part of the API."""

    FORWARDING = "forwarding"
    FORWARDING6 = "forwarding6"
    NAT = "nat"
    NAT6 = "nat6"


class PluginProblems(TypedDict, total=False):
    """Each key is present only while there is such a problem."""

    EgressFaults: list[str]
    WaitingContainers: list[str]
    """The containers that weave has kept from starting, and that the plugin keeps trying to start."""
    AwaitsDocker: bool
    """The plugin has just started, and Docker has not listed the containers yet."""


_EGRESS_TEXTS: Final[dict[str, str]] = {
    EgressFault.FORWARDING: "IPv4 forwarding is off",
    EgressFault.FORWARDING6: "IPv6 forwarding is off",
    EgressFault.NAT: f"Docker's IPv4 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
    EgressFault.NAT6: f"Docker's IPv6 NAT rule for {DOCKER_GATEWAY_BRIDGE} is gone",
}


def describe_egress_fault(fault: str) -> str:
    return f"containers cannot reach the outside: {_EGRESS_TEXTS.get(fault, fault)}"


def describe_waiting(problems: PluginProblems, max_names: int = 4) -> str:
    """Name the containers that have yet to start; empty if there are none."""
    if names := problems.get("WaitingContainers"):
        count = format_count(len(names), "container")
        return f"the plugin has yet to start {count}: {abbreviate(names, max_names)}"
    return "the plugin is starting, and is waiting for Docker" if problems.get("AwaitsDocker") else ""
