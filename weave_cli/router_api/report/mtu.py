"""The part of the router's report about the MTU."""

from __future__ import annotations

from typing import NotRequired, TypedDict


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
