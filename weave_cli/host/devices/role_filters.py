"""The `tc` filters on the bridge ports of a network with `--isolate-containers` (net/roles.py).

Each filter names only its own container, so it is complete before the container starts and never changes.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from socket import (
    IPPROTO_FRAGMENT,
    IPPROTO_HOPOPTS,
    IPPROTO_ICMPV6,
    IPPROTO_IGMP,
    IPPROTO_TCP,
    IPPROTO_UDP,
    if_nametoindex,
)
from typing import Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.frame_fields import (
    ARP_IS_FOR_IPV4,
    ARP_SENDER_ADDRESS,
    ARP_SENDER_MAC,
    DESTINATION_MAC,
    DISCOVERY_HOP_LIMIT,
    FRAGMENT_NEXT_HEADER,
    HOP_OPTIONS_EXTRA_LENGTH,
    HOP_OPTIONS_NEXT_HEADER,
    ICMPV6_TYPE,
    IGMP_IS_QUERY,
    IPV4_DESTINATION,
    IPV4_HAS_NO_OPTIONS,
    IPV4_HAS_ONE_OPTION,
    IPV4_PROTOCOL,
    IPV4_SOURCE,
    IPV6_DESTINATION,
    IPV6_HOP_LIMIT,
    IPV6_NEXT_HEADER,
    IPV6_PAYLOAD_LENGTH,
    IPV6_SOURCE,
    IS_ARP,
    IS_IPV4,
    IS_IPV6,
    IS_MULTICAST,
    LINK_LOCAL,
    MLD_IS_QUERY,
    NEIGHBOUR_MESSAGE,
    NEIGHBOUR_OPTION,
    NEIGHBOUR_OPTION_MAC,
    NEIGHBOUR_TARGET,
    SOURCE_MAC,
    Icmp6,
)
from weave_cli.host.devices.frame_rules import DROP, PASS, Rules, all_of, any_of, none_of, require, when
from weave_cli.host.devices.tc_bpf import EGRESS, INGRESS, PRIORITY, Filters, Slot, attach_filters
from weave_cli.host.netlink.links import kernel_errors, pack_mac
from weave_cli.net.addresses import is_address6
from weave_cli.net.roles import SPOKE_MAC_PREFIX, Role, read_role

#: Before the filter that every port has, and before the shortcut.
_PRIORITY: Final = PRIORITY - 1
#: Both roles have a filter here.
TO_CONTAINER: Final = Slot(EGRESS, _PRIORITY)
FROM_CONTAINER: Final = Slot(INGRESS, _PRIORITY)

_IS_FROM_SPOKE: Final = SOURCE_MAC.has_prefix(SPOKE_MAC_PREFIX << 40, 8)

# After a query, bridges send multicast only to ports that have responded, which other spokes cannot.
_NO_IGMP_QUERIES: Final = when(
    IPV4_PROTOCOL.equals(IPPROTO_IGMP), require(IPV4_HAS_ONE_OPTION), when(IGMP_IS_QUERY, DROP)
)
_NO_MLD_QUERIES: Final = when(
    IPV6_NEXT_HEADER.equals(IPPROTO_HOPOPTS),
    require(HOP_OPTIONS_EXTRA_LENGTH.equals(0), HOP_OPTIONS_NEXT_HEADER.equals(IPPROTO_ICMPV6)),
    when(MLD_IS_QUERY, DROP),
)


class Identity(NamedTuple):
    """A container's addresses on one network."""

    mac: int
    addresses4: tuple[int, ...]
    addresses6: tuple[int, ...]


def describe_role_filters(mac: str, addresses: Sequence[int]) -> Filters:
    """Return the filters for the bridge port of the hub or spoke with these addresses."""
    identity = Identity(
        mac=int.from_bytes(pack_mac(mac), "big"),
        addresses4=tuple(address for address in addresses if not is_address6(address)),
        addresses6=tuple(filter(is_address6, addresses)),
    )
    if read_role(mac) is Role.HUB:
        return {TO_CONTAINER: make_filter_to_hub(identity)}
    return {TO_CONTAINER: make_filter_to_spoke(identity), FROM_CONTAINER: make_filter_from_spoke(identity)}


def attach_role_filters(port: str, mac: str, addresses: Sequence[int]) -> None:
    """Filter the bridge port of the hub or spoke with these addresses. Raises HostError."""
    unsupported = HostError(
        "cannot isolate the container: this kernel has no tc filters",
        hint="Load the kernel modules sch_ingress and cls_bpf.",
        code=Code.KERNEL,
    )
    overrides = dict.fromkeys((errno.ENOENT, errno.EOPNOTSUPP), unsupported)
    with kernel_errors(f"isolate the container with tc filters on {port}", overrides):
        attach_filters(if_nametoindex(port), describe_role_filters(mac, addresses), replaces=True)


def make_filter_to_spoke(spoke: Identity) -> Rules:
    """Drop frames from other spokes, and those for other containers that the bridge floods."""
    return (when(_IS_FROM_SPOKE, DROP), require(any_of(DESTINATION_MAC.equals(spoke.mac), IS_MULTICAST)))


def make_filter_to_hub(hub: Identity) -> Rules:
    """Keep spokes from using a hub as a router: containers inherit IP forwarding from their host."""
    is_for_hub4 = all_of(IPV4_HAS_NO_OPTIONS, IPV4_DESTINATION.equals(*hub.addresses4))
    is_for_hub6 = any_of(IPV6_DESTINATION.equals(*hub.addresses6), IPV6_DESTINATION.is_in(LINK_LOCAL))
    return (
        when(IS_IPV4, when(is_for_hub4, PASS)),
        when(IS_IPV6, when(is_for_hub6, PASS)),
        # Linux does not route what arrives in a multicast frame.
        when(_IS_FROM_SPOKE, require(any_of(IS_ARP, IS_MULTICAST))),
    )


def make_filter_from_spoke(spoke: Identity) -> Rules:
    """Pass only IP and ARP with the spoke's own addresses."""
    return (
        require(SOURCE_MAC.equals(spoke.mac)),
        when(IS_IPV4, require(IPV4_SOURCE.equals(*spoke.addresses4)), _NO_IGMP_QUERIES, PASS),
        when(IS_IPV6, *_make_ipv6_rules(spoke), PASS),
        require(IS_ARP, ARP_IS_FOR_IPV4),
        require(ARP_SENDER_MAC.equals(spoke.mac), ARP_SENDER_ADDRESS.equals(*spoke.addresses4)),
    )


def _make_ipv6_rules(spoke: Identity) -> Rules:
    if not spoke.addresses6:
        return (DROP,)
    addresses = (*spoke.addresses6, derive_link_local(spoke.mac))
    return (require(IPV6_SOURCE.equals(*addresses)), *make_discovery_rules(spoke.mac, addresses))


def make_discovery_rules(mac: int, addresses: Sequence[int]) -> Rules:
    """Drop IPv6 packets that could redirect traffic, or announce any other MAC or IPv6 address."""
    names_no_other_mac = any_of(
        IPV6_PAYLOAD_LENGTH.equals(NEIGHBOUR_MESSAGE.size),
        all_of(
            IPV6_PAYLOAD_LENGTH.equals(NEIGHBOUR_MESSAGE.size + NEIGHBOUR_OPTION.size),
            NEIGHBOUR_OPTION_MAC.equals(mac),
        ),
    )
    return (
        _NO_MLD_QUERIES,
        when(none_of(IPV6_HOP_LIMIT.equals(DISCOVERY_HOP_LIMIT)), PASS),
        when(IPV6_NEXT_HEADER.equals(IPPROTO_TCP, IPPROTO_UDP), PASS),
        when(
            all_of(IPV6_NEXT_HEADER.equals(IPPROTO_FRAGMENT), FRAGMENT_NEXT_HEADER.equals(IPPROTO_UDP)), PASS
        ),
        require(IPV6_NEXT_HEADER.equals(IPPROTO_ICMPV6)),  # other headers could hide neighbour discovery
        when(ICMPV6_TYPE.equals(Icmp6.ROUTER_SOLICITATION, Icmp6.ROUTER_ADVERTISEMENT, Icmp6.REDIRECT), DROP),
        when(ICMPV6_TYPE.equals(Icmp6.NEIGHBOUR_SOLICITATION), require(names_no_other_mac)),
        when(
            ICMPV6_TYPE.equals(Icmp6.NEIGHBOUR_ADVERTISEMENT),
            require(NEIGHBOUR_TARGET.equals(*addresses), names_no_other_mac),
        ),
    )


def derive_link_local(mac: int) -> int:
    """Return the address that Linux gives an interface with this MAC address (RFC 4291, appendix A)."""
    vendor, device = divmod(mac, 1 << 24)
    return LINK_LOCAL.address | (vendor ^ 0x020000) << 40 | 0xFFFE << 24 | device
