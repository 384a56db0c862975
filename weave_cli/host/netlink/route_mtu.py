"""The MTU of the route to one address, including policy routing and what ICMP has reported."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

from weave_cli.host.netlink.ip_sockets import (
    PMTUDISC_DO,
    family_of,
    make_socket_address,
    read_path_mtu,
    set_fragmentation,
)
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.overlays import IPV6_OVERHEAD

IP_AND_UDP_HEADERS: Final = 28


def read_route_mtu(address: str, udp_port: int, *, source: str | None, probes: bool) -> int | None:
    """Return the MTU for datagrams to this port; None without a route.

    `source` is the address to send from, if it is in that family. `probes`: also send a datagram of that
    size, so that a router on a narrower path reports its MTU before the next call.
    """
    try:
        with socket.socket(family_of(address), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sock:
            set_fragmentation(sock, address, PMTUDISC_DO)
            if source is not None and is_ipv6(source) == is_ipv6(address):
                sock.bind((source, 0))
            sock.connect(make_socket_address(address, udp_port))
            mtu = read_path_mtu(sock)
            if probes:
                headers = IP_AND_UDP_HEADERS + (IPV6_OVERHEAD if is_ipv6(address) else 0)
                with suppress(OSError):  # VXLAN and WireGuard discard a datagram of zeros
                    sock.send(bytes(mtu - headers))
            return mtu
    except OSError:
        return None
