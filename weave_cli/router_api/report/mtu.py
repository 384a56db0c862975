"""The part of the router's report about the MTU."""

from __future__ import annotations

from typing import Final, NamedTuple, NotRequired, TypedDict

from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.net.ipv6 import MIN_IPV6_MTU

#: Restarting containers one by one does not help, because new ones get the MTU of those that run.
ADJUST_CONTAINERS: Final = decide(
    "The proxy adjusts running containers, but stays part of this host's configuration", "weave launch-proxy"
) + advise("Or stop all of them for ten seconds.")


class PeerMtu(TypedDict):
    """A host whose MTU differs from ours. `IsExplicit`: it is known to have WEAVE_MTU."""

    Name: str
    NickName: str
    Mtu: int
    IsExplicit: bool


class MtuReport(TypedDict):
    """The MTU of this host's bridges and new containers."""

    Value: int
    IsExplicit: bool
    Uplink: int
    """The MTU that the default route would allow."""
    HasIpv6: bool
    """A network of this or another host has IPv6, which limits how low the MTU can be."""
    LoweredFor: str
    """The nickname or peer name of the host that allows no more; empty if there is none."""
    Wanted: NotRequired[int]
    """The MTU that this host would use if running containers allowed it."""
    Narrowest: NotRequired[int]
    """The MTU that would fit all of this host's paths."""
    Kept: NotRequired[int]
    """The MTU that this host's running containers keep instead of `Wanted`; otherwise 0."""
    KeptBy: list[str]
    """The nicknames of other hosts whose running containers keep a larger MTU than `Wanted`."""
    Mismatches: list[PeerMtu]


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
