"""The `tc` filters between a host and an isolated network on which it is exposed. No I/O.

They, and not the firewall, keep the network isolated, so a flush of the firewall opens nothing.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from typing import Final

from weave_cli.host.devices.tc_bpf import (
    AND,
    IF_ANY_BIT,
    IF_EQUAL,
    IF_GREATER,
    LOAD_BYTE,
    LOAD_HALF,
    LOAD_WORD,
    MARK,
    Instruction,
    Program,
)
from weave_cli.net.addresses import Cidr
from weave_cli.net.networks import ADMITTED_MARK

#: The host sends its own packets with this TTL, which no routed packet can have (RFC 5082).
OWN_HOP_LIMIT: Final = 255

_IPV4 = 0x0800
_ARP = 0x0806
_IPV6 = 0x86DD
_TCP_ACK_OR_RST: Final = 0x14

DROP_ALL: Final[Program] = (Instruction(IF_EQUAL, 0, then="drop", otherwise="drop"),)

_BY_ETHERTYPE: Final[Program] = (
    Instruction(LOAD_HALF, 12),
    Instruction(IF_EQUAL, _IPV4, then="ipv4"),
    Instruction(IF_EQUAL, _IPV6, then="ipv6"),
    Instruction(IF_EQUAL, _ARP, then="pass", otherwise="drop"),
)

#: Passes the host's own packets, and routed ones that the firewall has admitted.
TO_NETWORK: Final[Program] = (
    Instruction(LOAD_WORD, MARK),
    Instruction(IF_EQUAL, ADMITTED_MARK, then="pass"),
    *_BY_ETHERTYPE,
    "ipv4",
    Instruction(LOAD_BYTE, 22),
    Instruction(IF_EQUAL, OWN_HOP_LIMIT, then="pass", otherwise="drop"),
    "ipv6",
    # Multicast listener reports have hop limit 1. Their link-local destination is never routed.
    Instruction(LOAD_HALF, 38),
    Instruction(IF_EQUAL, 0xFF02, then="pass"),
    Instruction(LOAD_BYTE, 21),
    Instruction(IF_EQUAL, OWN_HOP_LIMIT, then="pass", otherwise="drop"),
)

#: Responses only. Without connection tracking, a UDP response cannot be told from a request.
_RESPONSES4: Final[Program] = (
    Instruction(LOAD_HALF, 20),
    Instruction(IF_ANY_BIT, 0x3FFF, then="drop"),  # fragments could hide TCP's flags
    Instruction(LOAD_BYTE, 23),
    Instruction(IF_EQUAL, socket.IPPROTO_TCP, otherwise="not tcp4"),
    Instruction(LOAD_BYTE, 47),
    Instruction(IF_ANY_BIT, _TCP_ACK_OR_RST, then="pass", otherwise="drop"),
    "not tcp4",
    Instruction(IF_EQUAL, socket.IPPROTO_ICMP, otherwise="drop"),
    Instruction(LOAD_BYTE, 34),
    Instruction(IF_GREATER, 3, then="drop", otherwise="pass"),  # echo reply, destination unreachable
)
_RESPONSES6: Final[Program] = (
    Instruction(LOAD_BYTE, 20),
    Instruction(IF_EQUAL, socket.IPPROTO_TCP, otherwise="not tcp6"),
    Instruction(LOAD_BYTE, 67),
    Instruction(IF_ANY_BIT, _TCP_ACK_OR_RST, then="pass", otherwise="drop"),
    "not tcp6",
    Instruction(IF_EQUAL, socket.IPPROTO_ICMPV6, otherwise="drop"),
    Instruction(LOAD_BYTE, 54),
    Instruction(IF_EQUAL, 1, then="pass"),  # destination unreachable
    Instruction(IF_EQUAL, 129, then="pass", otherwise="neighbour discovery"),  # echo reply
)
_PASS: Final[Program] = (Instruction(IF_EQUAL, 0, then="pass", otherwise="pass"),)
_NEIGHBOUR_DISCOVERY: Final[Program] = (
    "neighbour discovery",
    Instruction(LOAD_BYTE, 20),
    Instruction(IF_EQUAL, socket.IPPROTO_ICMPV6, otherwise="drop"),
    Instruction(LOAD_BYTE, 54),
    Instruction(IF_EQUAL, 135, then="pass"),
    Instruction(IF_EQUAL, 136, then="pass", otherwise="drop"),
)


def make_host_filter(cidr: Cidr, cidr6: Cidr | None, *, is_internal: bool) -> Program:
    """Pass only packets from the network's subnet to the host's own address in it."""
    ipv4: Program = (
        "ipv4",
        Instruction(LOAD_BYTE, 14),
        Instruction(IF_EQUAL, 0x45, otherwise="drop"),  # options could hold a source route
        *_require(26, cidr, cidr.prefix_len),
        *_require(30, cidr, cidr.BITS),
        *(_RESPONSES4 if is_internal else _PASS),
    )
    if cidr6 is None:
        return (*_BY_ETHERTYPE, *ipv4, "ipv6", *DROP_ALL)
    return (
        *_BY_ETHERTYPE,
        *ipv4,
        "ipv6",
        Instruction(LOAD_HALF, 38),
        Instruction(IF_EQUAL, 0xFF02, then="neighbour discovery"),
        Instruction(IF_EQUAL, 0xFE80, then="neighbour discovery"),
        *_require(38, cidr6, cidr6.BITS),
        Instruction(LOAD_HALF, 22),
        Instruction(IF_EQUAL, 0xFE80, then="neighbour discovery"),
        *_require(22, cidr6, cidr6.prefix_len),
        *(_RESPONSES6 if is_internal else _PASS),
        *_NEIGHBOUR_DISCOVERY,
    )


def _require(offset: int, cidr: Cidr, prefix_len: int) -> Iterator[Instruction]:
    """Drop the frame unless the address at `offset` starts with that many bits of the CIDR's address."""
    for start in range(0, prefix_len, 32):
        mask = 0xFFFFFFFF << max(0, start + 32 - prefix_len) & 0xFFFFFFFF
        yield Instruction(LOAD_WORD, offset + start // 8)
        yield Instruction(AND, mask)
        yield Instruction(IF_EQUAL, cidr.address >> (cidr.BITS - 32 - start) & mask, otherwise="drop")
