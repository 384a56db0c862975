"""The `tc` filters between a host and an isolated network on which it is exposed. No I/O.

They, and not the firewall, keep the network isolated, so a flush of the firewall opens nothing.

The firewall marks admitted packets at the end of the `mangle` table. iptables cannot use that table if `nft`
has created one of the same name, and weave then sets the mark before the operator's `FORWARD` rules instead.

If `br_netfilter` is loaded, the kernel must also have the `raw` table for admitted packets to pass.
"""

from __future__ import annotations

from socket import IPPROTO_ICMP, IPPROTO_ICMPV6, IPPROTO_TCP
from typing import Final

from weave_cli.host.devices.frame_fields import (
    FIREWALL_MARK,
    ICMP_TYPE,
    ICMPV6_TYPE,
    IPV4_DESTINATION,
    IPV4_HAS_NO_OPTIONS,
    IPV4_IS_FRAGMENT,
    IPV4_PROTOCOL,
    IPV4_SOURCE,
    IPV4_TTL,
    IPV6_DESTINATION,
    IPV6_HOP_LIMIT,
    IPV6_NEXT_HEADER,
    IPV6_SOURCE,
    IS_ARP,
    IS_IPV4,
    IS_IPV6,
    LINK_LOCAL,
    LINK_LOCAL_MULTICAST,
    TCP4_FLAGS,
    TCP6_FLAGS,
    TCP_ACK,
    TCP_RST,
    Icmp,
    Icmp6,
)
from weave_cli.host.devices.frame_rules import DROP, PASS, Rules, any_of, require, when
from weave_cli.net.addresses import Cidr
from weave_cli.net.networks import ADMITTED_MARK

#: The host sends its own packets with this TTL, which no routed packet can have (RFC 5082).
OWN_HOP_LIMIT: Final = 255

DROP_ALL: Final[Rules] = (DROP,)

#: Passes the host's own packets, and routed ones that the firewall has admitted.
TO_NETWORK: Final[Rules] = (
    when(FIREWALL_MARK.equals(ADMITTED_MARK), PASS),
    when(IS_IPV4, require(IPV4_TTL.equals(OWN_HOP_LIMIT)), PASS),
    when(IS_ARP, PASS),
    require(IS_IPV6),
    # Multicast listener reports have hop limit 1. Their link-local destination is never routed.
    when(IPV6_DESTINATION.is_in(LINK_LOCAL_MULTICAST), PASS),
    require(IPV6_HOP_LIMIT.equals(OWN_HOP_LIMIT)),
)

_ONLY_NEIGHBOUR_DISCOVERY: Final[Rules] = (
    require(IPV6_NEXT_HEADER.equals(IPPROTO_ICMPV6)),
    require(ICMPV6_TYPE.equals(Icmp6.NEIGHBOUR_SOLICITATION, Icmp6.NEIGHBOUR_ADVERTISEMENT)),
    PASS,
)

#: Without connection tracking, a UDP response cannot be told from a request.
_ONLY_RESPONSES4: Final[Rules] = (
    when(IPV4_IS_FRAGMENT, DROP),  # fragments could hide TCP's flags
    when(IPV4_PROTOCOL.equals(IPPROTO_TCP), require(TCP4_FLAGS.has_any_bit(TCP_ACK | TCP_RST)), PASS),
    require(IPV4_PROTOCOL.equals(IPPROTO_ICMP)),
    require(ICMP_TYPE.equals(Icmp.ECHO_REPLY, Icmp.DESTINATION_UNREACHABLE)),
)
_ONLY_RESPONSES6: Final[Rules] = (
    when(IPV6_NEXT_HEADER.equals(IPPROTO_TCP), require(TCP6_FLAGS.has_any_bit(TCP_ACK | TCP_RST)), PASS),
    require(IPV6_NEXT_HEADER.equals(IPPROTO_ICMPV6)),
    when(ICMPV6_TYPE.equals(Icmp6.ECHO_REPLY, Icmp6.DESTINATION_UNREACHABLE), PASS),
    *_ONLY_NEIGHBOUR_DISCOVERY,
)


def make_host_filter(cidr: Cidr, cidr6: Cidr | None, *, is_internal: bool) -> Rules:
    """Pass only packets from the network's subnet to the host's own address in it."""
    ipv4 = _make_ipv4_rules(cidr, is_internal=is_internal)
    ipv6 = _make_ipv6_rules(cidr6, is_internal=is_internal) if cidr6 else DROP_ALL
    return (when(IS_IPV4, *ipv4, PASS), when(IS_IPV6, *ipv6, PASS), require(IS_ARP))


def _make_ipv4_rules(cidr: Cidr, *, is_internal: bool) -> Rules:
    return (
        require(IPV4_HAS_NO_OPTIONS),  # options could hold a source route
        require(IPV4_SOURCE.is_in(cidr), IPV4_DESTINATION.equals(cidr.address)),
        *(_ONLY_RESPONSES4 if is_internal else ()),
    )


def _make_ipv6_rules(cidr: Cidr, *, is_internal: bool) -> Rules:
    is_for_link = any_of(IPV6_DESTINATION.is_in(LINK_LOCAL_MULTICAST), IPV6_DESTINATION.is_in(LINK_LOCAL))
    return (
        when(is_for_link, *_ONLY_NEIGHBOUR_DISCOVERY),
        require(IPV6_DESTINATION.equals(cidr.address)),
        when(IPV6_SOURCE.is_in(LINK_LOCAL), *_ONLY_NEIGHBOUR_DISCOVERY),
        require(IPV6_SOURCE.is_in(cidr)),
        *(_ONLY_RESPONSES6 if is_internal else ()),
    )
