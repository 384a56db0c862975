"""The header fields and values that `tc` filters test (frame_rules.py). No I/O.

A field is meaningful only after a rule has checked the headers before it. The kernel has already removed the
first VLAN tag of a frame.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from weave_cli.host.devices.frame_rules import Field
from weave_cli.net.addresses import Cidr6


class Header(NamedTuple):
    """The place of a header in a frame, in bytes."""

    start: int
    size: int

    def field(self, offset: int, size: int) -> Field:
        return Field(self.start + offset, size, header_end=self.start + self.size)

    def followed_by(self, size: int) -> Header:
        return Header(self.start + self.size, size)


#: The firewall mark, which is not part of the frame: SKF_AD_OFF + SKF_AD_MARK in linux/filter.h.
FIREWALL_MARK: Final = Field(0xFFFFF000 + 20, 4)

_ETHERNET: Final = Header(0, 14)
DESTINATION_MAC: Final = Field(0, 6)
SOURCE_MAC: Final = Field(6, 6)
ETHERTYPE: Final = Field(12, 2)
#: Includes broadcasts.
IS_MULTICAST: Final = Field(0, 1).has_any_bit(1)
IS_IPV4: Final = ETHERTYPE.equals(0x0800)
IS_ARP: Final = ETHERTYPE.equals(0x0806)
IS_IPV6: Final = ETHERTYPE.equals(0x86DD)
IS_VLAN: Final = ETHERTYPE.equals(0x8100, 0x88A8)
HAS_VLAN_ID: Final = _ETHERNET.followed_by(4).field(0, 2).has_any_bit(0x0FFF)

# RFC 826
_ARP: Final = _ETHERNET.followed_by(28)
#: The address types and lengths are those of Ethernet and IPv4.
ARP_IS_FOR_IPV4: Final = _ARP.field(0, 6).equals(0x0001_0800_06_04)
ARP_SENDER_MAC: Final = _ARP.field(8, 6)
ARP_SENDER_ADDRESS: Final = _ARP.field(14, 4)

# RFC 791. The headers after it are in place only with IPV4_HAS_NO_OPTIONS.
_IPV4: Final = _ETHERNET.followed_by(20)
IPV4_HAS_NO_OPTIONS: Final = _IPV4.field(0, 1).equals(0x45)
IPV4_IS_FRAGMENT: Final = _IPV4.field(6, 2).has_any_bit(0x3FFF)
IPV4_TTL: Final = _IPV4.field(8, 1)
IPV4_PROTOCOL: Final = _IPV4.field(9, 1)
IPV4_SOURCE: Final = _IPV4.field(12, 4)
IPV4_DESTINATION: Final = _IPV4.field(16, 4)

# RFC 8200
_IPV6: Final = _ETHERNET.followed_by(40)
IPV6_PAYLOAD_LENGTH: Final = _IPV6.field(4, 2)
IPV6_NEXT_HEADER: Final = _IPV6.field(6, 1)
IPV6_HOP_LIMIT: Final = _IPV6.field(7, 1)
IPV6_SOURCE: Final = _IPV6.field(8, 16)
IPV6_DESTINATION: Final = _IPV6.field(24, 16)
FRAGMENT_NEXT_HEADER: Final = _IPV6.followed_by(8).field(0, 1)
LINK_LOCAL: Final = Cidr6(0xFE80 << 112, 10)
LINK_LOCAL_MULTICAST: Final = Cidr6(0xFF02 << 112, 16)

# RFC 9293
TCP4_FLAGS: Final = _IPV4.followed_by(20).field(13, 1)
TCP6_FLAGS: Final = _IPV6.followed_by(20).field(13, 1)
TCP_RST: Final = 0x04
TCP_ACK: Final = 0x10

# RFC 792 and RFC 4443
ICMP_TYPE: Final = _IPV4.followed_by(8).field(0, 1)
ICMPV6_TYPE: Final = _IPV6.followed_by(4).field(0, 1)

# RFC 3376 and RFC 3810: IGMP and MLD messages follow a router alert option.
IPV4_HAS_ONE_OPTION: Final = _IPV4.field(0, 1).equals(0x46)
IGMP_IS_QUERY: Final = _IPV4.followed_by(4).followed_by(8).field(0, 1).equals(0x11)
_HOP_OPTIONS: Final = _IPV6.followed_by(8)
HOP_OPTIONS_NEXT_HEADER: Final = _HOP_OPTIONS.field(0, 1)
HOP_OPTIONS_EXTRA_LENGTH: Final = _HOP_OPTIONS.field(1, 1)
MLD_IS_QUERY: Final = _HOP_OPTIONS.followed_by(4).field(0, 1).equals(130)

# RFC 4861: a neighbour solicitation or advertisement, and an option with a link-layer address.
NEIGHBOUR_MESSAGE: Final = _IPV6.followed_by(24)
NEIGHBOUR_TARGET: Final = NEIGHBOUR_MESSAGE.field(8, 16)
NEIGHBOUR_OPTION: Final = NEIGHBOUR_MESSAGE.followed_by(8)
NEIGHBOUR_OPTION_MAC: Final = NEIGHBOUR_OPTION.field(2, 6)
#: Receivers ignore neighbour discovery with any other hop limit.
DISCOVERY_HOP_LIMIT: Final = 255


class Icmp(IntEnum):
    """Values of ICMP_TYPE."""

    ECHO_REPLY = 0
    DESTINATION_UNREACHABLE = 3


class Icmp6(IntEnum):
    """Values of ICMPV6_TYPE."""

    DESTINATION_UNREACHABLE = 1
    ECHO_REPLY = 129
    ROUTER_SOLICITATION = 133
    ROUTER_ADVERTISEMENT = 134
    NEIGHBOUR_SOLICITATION = 135
    NEIGHBOUR_ADVERTISEMENT = 136
    REDIRECT = 137
