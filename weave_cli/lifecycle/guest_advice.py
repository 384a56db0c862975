"""Names, for launch, reset and doctor, the bridges that Docker's isolation of docker_gwbridge cuts off."""

from __future__ import annotations

from typing import NamedTuple

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.engine.api_types import NetworkDetails
from weave_cli.engine.gateway_settings import is_isolated_by_docker
from weave_cli.host.firewall.gateway_isolation import can_isolate, filters_all_bridges
from weave_cli.host.firewall.guest_bridges import list_blocked_bridges


class GuestAdvice(NamedTuple):
    message: str
    why: str
    fix: Fix


def find_guest_advice(gateway: NetworkDetails | None) -> GuestAdvice | None:
    """gateway: the inspected bridge; None until the first container has started. Raises HostError.

    It only advises, because the operator may want that traffic filtered.
    """
    if gateway is None:
        blocked = [] if filters_all_bridges() else list(list_blocked_bridges(assumes_filtering=True))
        if not blocked or can_isolate():
            return None
        effect = "the first container on weave will cut off"
    else:
        blocked = list(list_blocked_bridges()) if is_isolated_by_docker(gateway) else []
        if not blocked:
            return None
        effect = "the firewall cuts off"
    names = escape_line(", ".join(dict.fromkeys(bridge.name for bridge in blocked)))
    return GuestAdvice(
        f"{effect} the guests on {names} from each other",
        why=f"for {DOCKER_GATEWAY_BRIDGE}, Docker sends the traffic of all bridges through FORWARD",
        fix=decide(
            "This lets the guests on each of these bridges reach each other unfiltered",
            "; ".join(bridge.command for bridge in blocked),
        )
        + advise("also add it to the rules that are loaded at boot"),
    )
