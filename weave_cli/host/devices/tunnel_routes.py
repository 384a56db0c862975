"""The MTU of the route to each narrow host inside the WireGuard tunnel.

WireGuard fragments what does not fit a path, and never tells the sender. With these routes, VXLAN reports the
path's MTU to containers as it does without a tunnel, so TCP sends segments that fit:

    ip route replace TUNNEL_ADDRESS dev weave-wg table TUNNEL_TABLE mtu MTU
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from weave_cli.base.constants import TUNNEL_DEVICE
from weave_cli.host.devices.wireguard import TUNNEL_TABLE
from weave_cli.host.netlink.iproute import call_iproute, dump
from weave_cli.host.netlink.links import kernel_errors

if TYPE_CHECKING:
    from pyroute2 import IPRoute

#: They claim to be the kernel's, because systemd-networkd removes all other routes when it starts.
_ROUTE: Final = {"dst_len": 32, "table": TUNNEL_TABLE, "proto": "kernel", "scope": "link"}


def set_tunnel_routes(index: int, mtus: Mapping[str, int]) -> None:
    """Keep exactly these routes through the device, keyed by tunnel address. Raises HostError."""

    def reconcile(netlink: IPRoute) -> None:
        routes = dump(lambda: netlink.route("dump", family=socket.AF_INET, table=TUNNEL_TABLE))
        ours = (route for route in routes if route.get_attr("RTA_TABLE") == TUNNEL_TABLE)
        present = {route.get_attr("RTA_DST") for route in ours if route["dst_len"]}
        for address in present - mtus.keys():
            netlink.route("del", dst=address, **_ROUTE)
        for address, mtu in mtus.items():
            netlink.route("replace", dst=address, oif=index, metrics={"mtu": mtu}, **_ROUTE)

    with kernel_errors(f"set the MTU of the routes through {TUNNEL_DEVICE}"):
        call_iproute(reconcile)
