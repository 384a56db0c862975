"""The `tc` filters with which a host with `--only-networks` limits what other hosts send to it.

Every frame from another host enters a bridge through an uplink, and gets its filter before it is up. Unlike
firewall rules, the filters stay while the router is stopped and after a flush.
See docs/security.md#hosts-that-accept-only-some-networks.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from socket import IPPROTO_UDP
from typing import Final

from weave_cli.base.constants import TUNNEL_DEVICE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.frame_fields import (
    ARP_SENDER_ADDRESS,
    DESTINATION_MAC,
    ETHERTYPE,
    IPV4_DESTINATION,
    IPV4_HAS_NO_OPTIONS,
    IPV4_SOURCE,
    IPV6_DESTINATION,
    IPV6_SOURCE,
    IS_ARP,
    IS_IPV4,
    IS_IPV6,
    IS_MULTICAST,
    LINK_LOCAL,
    Header,
)
from weave_cli.host.devices.frame_rules import DROP, PASS, Rules, all_of, any_of, require, when
from weave_cli.host.devices.tc_bpf import (
    EGRESS,
    INGRESS,
    PRIORITY,
    Filters,
    Slot,
    attach_filters,
    remove_filter,
)
from weave_cli.host.netlink.links import Link, find_link, kernel_errors, pack_mac
from weave_cli.net.addresses import Cidr, Cidr6, parse_address, parse_cidr
from weave_cli.net.network_limit import Admitted
from weave_cli.net.networks import HEARTBEAT_ETHERTYPE, Network

#: Before all other filters of weave, including the shortcut.
_PRIORITY: Final = PRIORITY - 2
INBOUND: Final = Slot(INGRESS, _PRIORITY)
_OUTBOUND: Final = Slot(EGRESS, _PRIORITY)

#: Multicast, and the broadcast address.
_GROUPS: Final = parse_cidr("224.0.0.0/3")
_GROUPS6: Final = Cidr6(0xFF << 120, 8)

#: Without heartbeats, the other hosts would report this one as unreachable.
_IS_HEARTBEAT: Final = ETHERTYPE.equals(HEARTBEAT_ETHERTYPE)

#: Packets in the tunnel have no Ethernet header.
_TUNNEL_IP: Final = Header(0, 20)


def describe_uplink_filters(device: Link, admitted: Admitted) -> Filters:
    """Return the filters of a VXLAN or TAP device."""
    if admitted is None:
        return {}
    if admitted:
        return {INBOUND: make_subnet_filter(admitted)}
    # The bridge passes a frame for the port's own address to no other port.
    is_ours = DESTINATION_MAC.equals(int.from_bytes(pack_mac(device.mac), "big"))
    return {INBOUND: (require(_IS_HEARTBEAT, is_ours),), _OUTBOUND: (require(_IS_HEARTBEAT),)}


def describe_bridge_filters(network: Network, admitted: Admitted) -> Filters:
    """Keep an isolated network's broadcasts from the host itself.

    weaveDNS still gets its queries, because its packet socket comes before the filter.
    """
    return {} if network.is_automatic or admitted is None else {INBOUND: (DROP,)}


def describe_tunnel_filters(address: str, vxlan_ports: Sequence[int]) -> Filters:
    """Let only VXLAN packets for this address out of the WireGuard device."""
    return {INBOUND: make_tunnel_filter(parse_address(address), vxlan_ports)}


def filter_uplink(name: str, admitted: Admitted) -> None:
    """Set or remove the filters of a VXLAN or TAP device, if it exists. Raises HostError."""
    if device := find_link(name):
        _set_filters(device, describe_uplink_filters(device, admitted))


def filter_bridge(network: Network, admitted: Admitted) -> None:
    """Set or remove the filter of an isolated network's bridge, if it exists. Raises HostError."""
    if not network.is_automatic and (device := find_link(network.bridge)):
        _set_filters(device, describe_bridge_filters(network, admitted))


def filter_tunnel(address: str, vxlan_ports: Sequence[int], *, is_limited: bool) -> None:
    """Set or remove the filter of the WireGuard device, if it exists. Raises HostError."""
    if device := find_link(TUNNEL_DEVICE):
        _set_filters(device, describe_tunnel_filters(address, vxlan_ports) if is_limited else {})


def make_subnet_filter(subnets: Sequence[Cidr]) -> Rules:
    """Pass only packets that stay inside the network. subnets: the IPv4 subnet comes first.

    Containers inherit IP forwarding from their host. They would route a packet for another subnet to the LAN
    or to their other networks, and respond there to one with a forged source.
    """
    subnet, *subnets6 = subnets
    dns = subnet.network.start  # weaveDNS forwards queries from there to this host's name servers
    local6 = (*subnets6, LINK_LOCAL) if subnets6 else ()
    return (
        when(
            IS_IPV4,
            require(IPV4_SOURCE.is_in(subnet)),
            when(any_of(IPV4_SOURCE.equals(dns), IPV4_DESTINATION.equals(dns)), DROP),
            # Options can hold a source route.
            when(all_of(IPV4_HAS_NO_OPTIONS, IPV4_DESTINATION.is_in(subnet)), PASS),
            require(IS_MULTICAST, IPV4_DESTINATION.is_in(_GROUPS)),
            PASS,
        ),
        when(
            IS_IPV6,
            require(any_of(*map(IPV6_SOURCE.is_in, local6))),
            require(any_of(*map(IPV6_DESTINATION.is_in, (*local6, _GROUPS6)))),
            PASS,
        ),
        require(IS_ARP),
        when(ARP_SENDER_ADDRESS.equals(dns), DROP),
    )


def make_tunnel_filter(address: int, vxlan_ports: Sequence[int]) -> Rules:
    """Without the firewall, a peer could reach the host's programs and its LAN through the tunnel."""
    has_no_options = _TUNNEL_IP.field(0, 1).equals(0x45)
    is_udp = _TUNNEL_IP.field(9, 1).equals(IPPROTO_UDP)
    is_later_fragment = _TUNNEL_IP.field(6, 2).has_any_bit(0x1FFF)
    is_vxlan = _TUNNEL_IP.followed_by(8).field(2, 2).equals(*vxlan_ports)
    destination = _TUNNEL_IP.field(16, 4)
    return (
        require(has_no_options, is_udp, destination.equals(address), any_of(is_later_fragment, is_vxlan)),
    )


def _set_filters(device: Link, filters: Filters) -> None:
    unsupported = HostError(
        "cannot enforce --only-networks: this kernel has no tc filters",
        hint="Load the kernel modules sch_ingress and cls_bpf.",
        code=Code.KERNEL,
    )
    overrides = {errno.ENOENT: unsupported, errno.EOPNOTSUPP: unsupported, errno.ENODEV: None}
    with kernel_errors(f"set the tc filters of {device.name}", overrides):
        # Removals come first: with a qdisc of the kind `ingress`, both slots are the same.
        for slot in {INBOUND, _OUTBOUND} - filters.keys():
            remove_filter(device.index, slot)
        if filters:
            attach_filters(device.index, filters, replaces=True)
