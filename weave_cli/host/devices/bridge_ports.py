"""Ports of our bridges: those that lead to other hosts, and guests that others plug in.

`dockerd --bridge=weave`, virtual machines, LXC, pipework and `ip link set ... master weave` bring interfaces
whose MTU is not the bridge's, most often 1500. A bridge drops what is larger than the MTU of the port that it
leaves by, and tells nobody. So the ports to other hosts have to take such packets: the VXLAN device, and the
sleeve process, then tell the sender what the path carries.
"""

from __future__ import annotations

import socket
from contextlib import AbstractContextManager, suppress
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.names import BRIDGE
from weave_cli.host.devices.bridge import get_bridge
from weave_cli.host.devices.port_guard import ISOLATED, guard_port, has_flag
from weave_cli.host.netlink.interfaces import read_mtu, set_mtu
from weave_cli.host.netlink.kernel_features import ISOLATED_PORTS_ADVICE, NO_ISOLATED_PORTS
from weave_cli.host.netlink.messages import (
    Link,
    changing,
    dump_links,
    find_link,
    get_link,
    list_links,
    parse_link,
)
from weave_cli.host.netlink.netlink_socket import NEWLINK, open_events, split_messages
from weave_cli.net.networks import find_network

_RTNLGRP_LINK: Final = 1
_ALWAYS: Final = 2  # MDB_RTR_TYPE_PERM
#: What TAP and VXLAN devices take, with room for the headers of a tunnel.
_LARGEST_MTU: Final = 65_000
#: What a virtual machine behind a TAP device sends, whatever MTU the device has here.
_ETHERNET_MTU: Final = 1500


def isolate_port(device: Link, **options: int) -> None:
    """`bridge link set dev DEVICE isolated on`, with other options, and guard it. Raises HostError.

    Frames that come in at one isolated port never leave through another. Both overlays are ports of each
    bridge: otherwise, what one brings from a peer, the other would send on to all others, in circles.
    """
    from pyroute2.netlink.exceptions import NetlinkError

    with changing(f"isolate the bridge port {device.name}") as netlink:
        netlink.brport("set", index=device.index, isolated=1, **options)
        # Once a querier is heard, a bridge sends multicast only where it has seen members, and their reports
        # only travel towards the querier. Neighbour discovery would fail behind the other ports to hosts.
        with suppress(NetlinkError):  # a kernel without snooping
            netlink.brport("set", index=device.index, multicast_router=_ALWAYS)
    port = get_link(device.name)
    guard_port(port)
    # An older kernel ignores what it does not know.
    if not has_flag(port, ISOLATED):
        raise HostError(
            f"cannot connect {device.name} with other hosts: {NO_ISOLATED_PORTS}",
            hint=ISOLATED_PORTS_ADVICE,
            code=Code.KERNEL_FEATURE,
        )


def largest_packet(guest: Link) -> int:
    """Bytes of the largest packet that may come in by it, as far as ports can take it."""
    return min(max(guest.mtu, _ETHERNET_MTU) if guest.kind == "tun" else guest.mtu, _LARGEST_MTU)


def find_port_mtu(bridge: str, mtu: int) -> int:
    """The MTU for ports to other hosts: the bridge's, or more if a guest sends more. Raises HostError."""
    index = get_bridge(bridge).index
    return max((mtu, *(largest_packet(one) for one in list_links() if one.is_guest and one.master == index)))


def list_larger_guests() -> list[tuple[Link, Link]]:
    """Guests of our bridges whose MTU is larger than the bridge's, each with its bridge. Raises OSError."""
    devices = dump_links()
    bridges = {one.index: one for one in devices if find_network(one.name)}
    return [
        (device, bridges[device.master])
        for device in devices
        if device.is_guest and device.master in bridges and device.mtu > bridges[device.master].mtu
    ]


def open_device_events() -> AbstractContextManager[socket.socket]:
    """A socket that receives an event for each new or changed device of this namespace. Raises OSError."""
    return open_events(_RTNLGRP_LINK)


def read_changed(datagram: bytes) -> list[Link]:
    """The devices that an event is about; none if they were removed."""
    return [parse_link(body) for kind, _, body in split_messages(datagram) if kind == NEWLINK]


def adjust_mtus(device: Link, mtu: int) -> None:
    """Follow the change of a device; mtu: that of the network. Raises OSError."""
    if device.name == BRIDGE and device.mtu != mtu:
        # Engines from 26 on set the MTU of the bridge that they are given; new containers would get it.
        set_mtu(BRIDGE, mtu)
    elif device.is_guest and (network := find_network(socket.if_indextoname(device.master or 0))):
        for port in network.uplinks:
            if find_link(port) and read_mtu(port) < largest_packet(device):
                set_mtu(port, largest_packet(device))
