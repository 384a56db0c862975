"""Derives from the router's report a lower MTU that fits the paths to other hosts. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from weave_cli.diagnosis.connections import find_slowdown
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.net.overlays import (
    IPV6_OVERHEAD,
    SLEEVE_ENCRYPTION_OVERHEAD,
    SLEEVE_OVERHEAD,
    VXLAN_OVERHEAD,
    WIREGUARD_OVERHEAD,
)
from weave_cli.router_api.report.mesh import FallbackCode, LocalConnection, Router

#: The lowest value of WEAVE_MTU.
_MIN_MTU: Final = 576


def list_black_holes(router: Router) -> list[LocalConnection]:
    """Return the connections that use sleeve because large packets or their fragments are lost."""
    return [
        connection
        for connection in router["Connections"]
        if (slowdown := find_slowdown(connection)) and slowdown["Code"] == FallbackCode.BLACK_HOLE
    ]


def find_measured_mtu(router: Router, path_mtu: int | None) -> int | None:
    """Return the MTU that fits all paths; None if no measurement is below the current MTU.

    `path_mtu` is a further limit that the caller knows.
    """
    of_routes = router["Mtu"].get("Narrowest") if "Mtu" in router else None
    of_probes = map(_convert_sleeve_mtu, list_black_holes(router))
    return min(_list_lower(router, (path_mtu, of_routes, *of_probes)), default=None)


def guess_mtu(router: Router) -> int | None:
    """Return 1280, or else the MTU that fits a path of 1280 bytes; None if the current MTU is that low."""
    overhead = VXLAN_OVERHEAD + (WIREGUARD_OVERHEAD if router["Encryption"] else 0)
    if any(connection["Address"].startswith("[") for connection in router["Connections"]):
        overhead += IPV6_OVERHEAD
    return max(_list_lower(router, (MIN_IPV6_MTU, MIN_IPV6_MTU - overhead)), default=None)


def _list_lower(router: Router, mtus: Iterable[int | None]) -> list[int]:
    """A router that is starting does not report its MTU yet."""
    valid = (mtu for mtu in mtus if mtu is not None and mtu >= _MIN_MTU)
    return [mtu for mtu in valid if "Mtu" not in router or mtu < router["Mtu"]["Value"]]


def _convert_sleeve_mtu(connection: LocalConnection) -> int | None:
    """Return the MTU for the kernel's overlay on a path that sleeve has probed.

    Sleeve's MTU already allows for the header of the path's address family.
    """
    mtu = (connection["Attrs"] or {}).get("mtu")
    fallback = connection.get("Fallback")
    if not isinstance(mtu, int) or fallback is None:
        return None
    packet = mtu + SLEEVE_OVERHEAD + (SLEEVE_ENCRYPTION_OVERHEAD if connection.get("Encrypted") else 0)
    return packet - VXLAN_OVERHEAD - (WIREGUARD_OVERHEAD if fallback["Overlay"] == "wireguard" else 0)
