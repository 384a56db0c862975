"""Runs a router with a fake WireGuard device, for kernels without WireGuard.

The fake is a veth device `weave-wg` on a separate switch. Only admitted hosts have a neighbour entry. The
real device is tested in tests/machines.
"""

from __future__ import annotations

import hashlib
import json
import os
import runpy
from collections.abc import Container, Mapping
from pathlib import Path

from pyroute2 import IPRoute

from weave_cli.base.constants import TUNNEL_DEVICE
from weave_cli.host.devices import wireguard
from weave_cli.host.netlink.links import get_link
from weave_cli.net.overlays import TunnelPeer

#: The state of static neighbour entries.
_NUD_PERMANENT = 0x80

#: The device's peers and their endpoints. Like the kernel's state, the file outlives the router.
_PEERS = Path(os.environ["TUNNEL_PEERS"])


def ensure_tunnel(wanted: wireguard.TunnelSettings, mtu: int) -> wireguard.Tunnel:
    with IPRoute() as netlink:
        link = get_link(TUNNEL_DEVICE)
        if not link.is_up:  # changing the MAC address would flush the neighbour entries
            netlink.link("set", index=link.index, address=_mac(wanted.address), mtu=mtu, state="up")
        wireguard._ensure_address(link, wanted.address)
        wireguard._ensure_routes(netlink, link.index, wanted)
        return wireguard.Tunnel(link.index, hashlib.sha256(wanted.address.encode()).digest())


def read_tunnel_port() -> None:
    """The fake device has no port."""


def reconcile_peers(wanted: Mapping[str, TunnelPeer | None]) -> None:
    before = read_endpoints()
    after = {
        address: before[address] if peer is None else peer.endpoint[0]
        for address, peer in wanted.items()
        if peer is not None or address in before
    }
    with IPRoute() as netlink:
        index = get_link(TUNNEL_DEVICE).index
        for address in before.keys() - after.keys():
            netlink.neigh("del", dst=address, ifindex=index)
        for address in after:
            netlink.neigh("replace", dst=address, lladdr=_mac(address), ifindex=index, state=_NUD_PERMANENT)
    _PEERS.write_text(json.dumps(after))


def reset_peers(addresses: Container[str]) -> None:
    """The fake device has no handshakes."""


def read_endpoints() -> dict[str, str]:
    return dict(json.loads(_PEERS.read_text())) if _PEERS.exists() else {}


def _mac(address: str) -> str:
    return "02:" + hashlib.sha256(address.encode()).digest()[:5].hex(":")


def replace_wireguard() -> None:
    for function in (ensure_tunnel, read_tunnel_port, reconcile_peers, reset_peers, read_endpoints):
        setattr(wireguard, function.__name__, function)


if __name__ == "__main__":
    replace_wireguard()
    runpy.run_module("weave_cli.router", run_name="__main__", alter_sys=True)
