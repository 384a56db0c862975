"""Bridge ports: uplinks to other hosts, and guest ports, which other software may add.

`dockerd --bridge=weave`, virtual machines, LXC, pipework and `ip link set ... master weave` add interfaces
whose MTU differs from the bridge's, usually 1500. A bridge silently drops packets that exceed the MTU of the
egress port. So the uplinks must accept such packets; the VXLAN device or the forwarder then reports the path
MTU to the sender.

The uplinks' MTU is raised no further than necessary, because br_netfilter reassembles fragments and splits
them again only at that MTU. A host without br_netfilter would drop the larger packets that result. For the
same reason, the plugin lowers the MTU of containers from `dockerd --bridge=weave`.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Final

from weave_cli.base.constants import BRIDGE, TUNNEL_DEVICE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.settings import MIN_KERNEL_VERSION
from weave_cli.host.devices.bridge import get_bridge
from weave_cli.host.devices.port_guard import ISOLATED, guard_port, has_flag
from weave_cli.host.devices.port_mtus import find_port_network, is_container_port
from weave_cli.host.firewall.iptables import has_br_netfilter
from weave_cli.host.netlink.endpoint_requests import PortOption, set_port
from weave_cli.host.netlink.interfaces import read_mtu, set_mtu
from weave_cli.host.netlink.links import (
    Link,
    find_link,
    get_link,
    kernel_errors,
    list_links,
    list_ports,
    parse_link,
)
from weave_cli.host.netlink.netlink_socket import NEWLINK, open_events, split_messages
from weave_cli.net.overlays import VXLAN_OVERHEAD

_RTNLGRP_LINK: Final = 1
_MDB_RTR_TYPE_PERM: Final = 2  # from linux/if_bridge.h
#: The largest MTU of TAP and VXLAN devices, less room for tunnel headers.
_MAX_MTU: Final = 65_000
#: A virtual machine on a TAP device sends packets of this size, whatever the device's MTU on the host.
_ETHERNET_MTU: Final = 1500

NO_ISOLATED_PORTS: Final = "this kernel has no isolated bridge ports"
ISOLATED_PORTS_ADVICE: Final = f"Use Linux {MIN_KERNEL_VERSION} or newer."


def isolate_port(device: Link, *, learns: bool = True) -> None:
    """Run `bridge link set dev DEVICE isolated on`, and guard the port.

    Frames that enter through one isolated port never leave through another. Both overlays are ports of each
    bridge, so without isolation one would forward the other's frames to all peers, in a loop. A port
    that does not learn gets the frames for all unknown addresses. Raises HostError.
    """
    options = {} if learns else {PortOption.LEARNING: 0, PortOption.UNICAST_FLOOD: 1}
    with kernel_errors(f"isolate the bridge port {device.name}"):
        _ensure_options(device, {ISOLATED: 1, **options})
        # Once a bridge sees a querier, it sends multicast only to ports with members, and membership reports
        # travel only towards the querier. Neighbour discovery would then fail on the other uplinks.
        with suppress(OSError):  # a kernel without snooping
            _ensure_options(device, {PortOption.MULTICAST_ROUTER: _MDB_RTR_TYPE_PERM})
    port = get_link(device.name)
    guard_port(port)
    # Older kernels silently ignore unknown options.
    if not has_flag(port, ISOLATED):
        raise HostError(
            f"cannot connect {device.name} with other hosts: {NO_ISOLATED_PORTS}",
            hint=ISOLATED_PORTS_ADVICE,
            code=Code.KERNEL_FEATURE,
        )


def _ensure_options(device: Link, options: Mapping[PortOption, int]) -> None:
    """Set a port's options if any differs. The router checks them regularly, and reading is much cheaper."""
    port = get_link(device.name)
    if any(port.get_port_option(option) != value for option, value in options.items()):
        set_port(port.index, options)


def largest_packet(guest: Link) -> int:
    """Return the size of the largest packet that may enter through this port, up to what uplinks support."""
    return min(max(guest.mtu, _ETHERNET_MTU) if guest.kind == "tun" else guest.mtu, _MAX_MTU)


def find_port_mtu(bridge: str, mtu: int) -> int:
    """Return the MTU for uplinks: `mtu`, or more if a guest sends larger packets. Raises HostError."""
    return max((mtu, *(largest_packet(link) for link in list_ports(get_bridge(bridge)) if link.is_guest)))


def find_container_mtu(mtu: int, bridge: Link | None = None) -> int:
    """Return `mtu`, or more if one of our containers on this or any bridge has more. Raises HostError."""
    links = list_links() if bridge is None else list_ports(bridge)
    return max((mtu, *(link.mtu for link in links if link.is_guest and is_container_port(link.name))))


def find_bridge_mtu(name: str, mtu: int) -> int:
    """Return the MTU for a bridge whose new containers get `mtu`. Raises HostError.

    br_netfilter drops fragments that exceed the bridge's MTU, so running containers delay a decrease.
    """
    bridge = find_link(name)
    if bridge is None or bridge.mtu == mtu or not has_br_netfilter():
        return mtu
    return find_container_mtu(mtu, bridge)


def find_tunnel_mtu(mtu: int, limit: int) -> int:
    """Return the MTU for the WireGuard device: what containers need, up to `limit`. Raises HostError.

    WireGuard pads packets up to this size, so with more, full-size packets would not fit a narrower path.
    """
    return min(find_container_mtu(mtu) + VXLAN_OVERHEAD, limit)


def open_device_events() -> AbstractContextManager[socket.socket]:
    """Open a socket that receives an event for each new or changed device. Raises OSError."""
    return open_events(_RTNLGRP_LINK)


def read_changed(datagram: bytes) -> list[Link]:
    """Return the new or changed devices in an event datagram. Removed devices are skipped."""
    return [parse_link(body) for kind, _, body in split_messages(datagram) if kind == NEWLINK]


def is_larger_guest(device: Link, mtu: int) -> bool:
    """Whether a device is a guest of one of our bridges that may send packets above the network's MTU."""
    return device.is_guest and largest_packet(device) > mtu and find_port_network(device) is not None


def adjust_mtus(device: Link, mtu: int) -> None:
    """Correct MTUs after a device has changed. `mtu` is the network's MTU. Raises HostError or OSError."""
    if device.name == BRIDGE and device.mtu != mtu:
        # Docker 26 and later sets the MTU of the bridge given in --bridge, and new containers would inherit
        # it.
        set_mtu(BRIDGE, find_bridge_mtu(BRIDGE, mtu))
    elif device.is_guest and (network := find_port_network(device)):
        for port in network.uplinks:
            with suppress(OSError):  # not every host has each uplink
                if read_mtu(port) < largest_packet(device):
                    set_mtu(port, largest_packet(device))
        if device.mtu <= mtu:  # it may have been the last larger guest
            _lower_mtu(network.bridge, mtu, lambda _: find_bridge_mtu(network.bridge, mtu))
            _lower_mtu(TUNNEL_DEVICE, mtu + VXLAN_OVERHEAD, partial(find_tunnel_mtu, mtu))


def _lower_mtu(name: str, usual: int, find_needed: Callable[[int], int]) -> None:
    """Lower a device that is above its usual MTU. `find_needed` gets its current MTU."""
    with suppress(OSError):  # the device does not exist
        if (current := read_mtu(name)) > usual and (needed := find_needed(current)) < current:
            set_mtu(name, needed)
