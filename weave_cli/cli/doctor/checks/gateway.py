"""Whether containers with IPv6 addresses have IPv6 to and from the outside."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.names import DOCKER_GATEWAY_BRIDGE
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, warning
from weave_cli.cli.launch.gateway_bridge import CONSEQUENCE, describe_fix, list_obstacles, needs_ipv6


def check_gateway(context: Circumstances) -> Iterator[Finding]:
    if context.client is None or not needs_ipv6(context.client):
        return
    obstacles = list(list_obstacles(context.client))
    reasons = "; ".join(obstacle.reason for obstacle in obstacles)
    yield warning(
        "gateway.ipv6",
        f"{DOCKER_GATEWAY_BRIDGE} has no IPv6" + (f": {reasons}" if reasons else ""),
        why=CONSEQUENCE,
        mend=describe_fix(obstacles),
    )
