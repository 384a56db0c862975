"""The largest packet size between hosts, before any peer is known."""

from __future__ import annotations

import socket
from typing import Any, Final

from weave_cli.base.names import (
    BRIDGE,
    DOCKER_BRIDGE,
    DOCKER_GATEWAY_BRIDGE,
    TAP_DEVICE,
    TUNNEL_DEVICE,
    VXLAN_DEVICE,
)
from weave_cli.host.netlink.messages import changing, dump, list_links

_MAIN_TABLE = 254
_USUAL_MTU: Final = 1500

#: Devices that lead to containers; Docker's user-defined bridges begin with `br-`.
_INNER: Final = (BRIDGE, VXLAN_DEVICE, TAP_DEVICE, TUNNEL_DEVICE, DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
_INNER_PREFIXES: Final = ("br-", "veth", "docker")


def read_underlay_mtu() -> int:
    """MTU of the default route's device, else the smallest MTU of devices that may lead to other hosts."""
    default, links = _default_devices(socket.AF_INET) or _default_devices(socket.AF_INET6), list_links()
    leading = [link for link in links if link.index in default]
    outer = [link for link in links if _may_lead_out(link.name) and link.is_up and link.master is None]
    return min((link.mtu for link in leading or outer), default=_USUAL_MTU)


def _may_lead_out(name: str) -> bool:
    return name != "lo" and name not in _INNER and not name.startswith(_INNER_PREFIXES)


def _default_devices(family: int) -> set[int]:
    """Devices of the best default route; several if it has several next hops."""
    with changing("read the routes") as netlink:
        routes: list[Any] = [
            route
            for route in dump(lambda: netlink.route("dump", family=family))
            if route["family"] == family  # a kernel without IPv6 lists those of all families
            and route["dst_len"] == 0
            and (route.get_attr("RTA_TABLE") or route["table"]) == _MAIN_TABLE
        ]
    if not routes:
        return set()
    best = min(routes, key=lambda route: route.get_attr("RTA_PRIORITY") or 0)
    device = best.get_attr("RTA_OIF")
    if device is not None:
        return {device}
    return {hop["oif"] for hop in best.get_attr("RTA_MULTIPATH") or ()}
