"""The report's section on the problems that only the plugin can see."""

from __future__ import annotations

from enum import StrEnum
from typing import TypedDict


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
