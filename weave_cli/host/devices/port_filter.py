"""A classic BPF filter that drops frames which must not leave through a bridge port:

    tc qdisc add dev PORT clsact
    tc filter add dev PORT egress pref 30565 bpf direct-action bytecode ...

Unlike firewall rules, it needs no br_netfilter, sees frames with VLAN tags, and survives a firewall reload.
"""

from __future__ import annotations

from socket import (
    IPPROTO_DSTOPTS,
    IPPROTO_FRAGMENT,
    IPPROTO_HOPOPTS,
    IPPROTO_ICMPV6,
    IPPROTO_ROUTING,
    IPPROTO_UDP,
)
from typing import Final

from weave_cli.host.devices.frame_fields import (
    DESTINATION_MAC,
    DISCOVERY_HOP_LIMIT,
    FRAGMENT_NEXT_HEADER,
    HAS_VLAN_ID,
    ICMPV6_TYPE,
    IPV6_HOP_LIMIT,
    IPV6_NEXT_HEADER,
    IPV6_SOURCE,
    IS_IPV4,
    IS_IPV6,
    IS_VLAN,
    LINK_LOCAL,
    Icmp6,
)
from weave_cli.host.devices.frame_rules import DROP, PASS, Rules, all_of, require, when
from weave_cli.host.devices.tc_bpf import EGRESS, PRIORITY, Filters, Slot, attach_filters

_SPANNING_TREE_MAC: Final = 0x01_80_C2_00_00_00

#: Frames to 01:80:c2:00:00:01 through 0f. Spanning tree (00) passes, so that switches can detect loops.
NO_LINK_LOCAL_FRAMES: Final[Rules] = (
    when(
        DESTINATION_MAC.has_prefix(_SPANNING_TREE_MAC, 44),
        require(DESTINATION_MAC.equals(_SPANNING_TREE_MAC)),
    ),
)

#: Router advertisements, and packets that could hide one (RFC 7113). A valid one has hop limit 255 and a
#: link-local source (RFC 4861, section 6.1.2), so almost all other packets skip the remaining checks.
NO_ADVERTISEMENTS: Final[Rules] = (
    when(IS_IPV4, PASS),
    when(
        IS_IPV6,
        when(
            all_of(IPV6_HOP_LIMIT.equals(DISCOVERY_HOP_LIMIT), IPV6_SOURCE.is_in(LINK_LOCAL)),
            when(IPV6_NEXT_HEADER.equals(IPPROTO_HOPOPTS, IPPROTO_ROUTING, IPPROTO_DSTOPTS), DROP),
            # Multicast DNS sends large datagrams with hop limit 255.
            when(
                IPV6_NEXT_HEADER.equals(IPPROTO_FRAGMENT), require(FRAGMENT_NEXT_HEADER.equals(IPPROTO_UDP))
            ),
            when(
                IPV6_NEXT_HEADER.equals(IPPROTO_ICMPV6),
                when(ICMPV6_TYPE.equals(Icmp6.ROUTER_ADVERTISEMENT), DROP),
            ),
        ),
        PASS,
    ),
    # The kernel has removed the first VLAN tag. Receivers skip any further tags with VLAN ID 0.
    when(IS_VLAN, require(HAS_VLAN_ID)),
)


def describe_port_filter(*, drops_advertisements: bool) -> Filters:
    """Drop outgoing link-local frames, and optionally router advertisements."""
    rules = (*NO_LINK_LOCAL_FRAMES, *(NO_ADVERTISEMENTS if drops_advertisements else ()))
    return {Slot(EGRESS, PRIORITY): rules}


def add_filter(index: int, *, drops_advertisements: bool) -> None:
    """Give an interface the filter, unless it has one. Raises OSError."""
    attach_filters(index, describe_port_filter(drops_advertisements=drops_advertisements), replaces=False)
