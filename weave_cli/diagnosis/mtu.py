"""Whether the hosts and their containers agree on the MTU. No I/O."""

from __future__ import annotations

from typing import Final, NamedTuple

from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router_api.report.mtu import MtuReport

#: Restarting containers one by one does not help, because new ones get the MTU of those that run.
ADJUST_CONTAINERS: Final = decide(
    "The proxy adjusts running containers, but stays part of this host's configuration", "weave launch-proxy"
) + advise("Or stop all of them for ten seconds.")


class MtuProblem(NamedTuple):
    """Running containers that are too large for the mesh."""

    message: str
    fix: Fix


def is_at_minimum(mtu: MtuReport | None) -> bool:
    """Whether the MTU is as low as it falls by itself, so that narrower paths are expected."""
    return mtu is not None and mtu["Value"] == MIN_IPV6_MTU and (mtu["HasIpv6"] or not mtu["IsExplicit"])


def find_larger_containers(mtu: MtuReport | None) -> MtuProblem | None:
    """Describe the containers of this host, or else of others, that keep too large an MTU."""
    if mtu is None or "Wanted" not in mtu:
        return None
    if mtu["Kept"] > mtu["Wanted"]:
        message = f"containers on this host keep an MTU of {mtu['Kept']}, but the mesh needs {mtu['Wanted']}"
        is_uniform = mtu["Kept"] <= mtu["Value"]
        return MtuProblem(
            message, ADJUST_CONTAINERS if is_uniform else paste(Safe.DOCTOR) + advise("it names them")
        )
    if hosts := ", ".join(mtu["KeptBy"]):
        message = f"containers on {hosts} keep a larger MTU than the {mtu['Wanted']} that the mesh needs"
        return MtuProblem(message, advise(f"on {hosts}: weave doctor"))
    return None
