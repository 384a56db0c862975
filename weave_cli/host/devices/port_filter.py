"""A classic BPF filter that drops frames which must not leave through a bridge port:

    tc qdisc add dev PORT clsact
    tc filter add dev PORT egress pref 30565 bpf direct-action bytecode ...

Unlike firewall rules, it needs no br_netfilter, sees frames with VLAN tags, and survives a firewall reload.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

from weave_cli.host.devices.tc_bpf import (
    EGRESS,
    IF_ANY_BIT,
    IF_EQUAL,
    IF_GREATER,
    LOAD_BYTE,
    LOAD_HALF,
    LOAD_WORD,
    Instruction,
    Program,
    attach_program,
)

#: Frames to 01:80:c2:00:00:01 through 0f. Spanning tree (00) passes, so that switches can detect loops.
_LINK_LOCAL: Final[Program] = (
    Instruction(LOAD_WORD, 0),
    Instruction(IF_EQUAL, 0x0180C200, otherwise="not link-local"),
    Instruction(LOAD_HALF, 4),
    Instruction(IF_EQUAL, 0, then="not link-local"),
    Instruction(IF_GREATER, 0x0F, otherwise="drop"),
    "not link-local",
)

#: Router advertisements, and packets that could hide one (RFC 7113). A valid one has hop limit 255 and a
#: link-local source (RFC 4861, section 6.1.2), so almost all other packets skip the remaining checks.
_ADVERTISEMENTS: Final[Program] = (
    Instruction(LOAD_HALF, 12),
    Instruction(IF_EQUAL, 0x86DD, then="ipv6"),
    # The kernel has removed the first VLAN tag. Receivers skip any further tags with VLAN ID 0.
    Instruction(IF_EQUAL, 0x8100, then="tagged"),
    Instruction(IF_EQUAL, 0x88A8, otherwise="pass"),
    "tagged",
    Instruction(LOAD_HALF, 14),
    Instruction(IF_ANY_BIT, 0x0FFF, then="pass", otherwise="drop"),
    "ipv6",
    Instruction(LOAD_BYTE, 21),  # hop limit
    Instruction(IF_EQUAL, 255, otherwise="pass"),
    Instruction(LOAD_BYTE, 22),  # first byte of the source
    Instruction(IF_EQUAL, 0xFE, otherwise="pass"),
    Instruction(LOAD_BYTE, 20),  # next header
    Instruction(IF_EQUAL, socket.IPPROTO_HOPOPTS, then="drop"),
    Instruction(IF_EQUAL, socket.IPPROTO_ROUTING, then="drop"),
    Instruction(IF_EQUAL, socket.IPPROTO_DSTOPTS, then="drop"),
    Instruction(IF_EQUAL, socket.IPPROTO_FRAGMENT, then="fragment"),
    Instruction(IF_EQUAL, socket.IPPROTO_ICMPV6, otherwise="pass"),
    Instruction(LOAD_BYTE, 54),  # ICMPv6 type
    Instruction(IF_EQUAL, 134, then="drop", otherwise="pass"),
    "fragment",
    Instruction(LOAD_BYTE, 54),  # next header; multicast DNS sends large datagrams with hop limit 255
    Instruction(IF_EQUAL, socket.IPPROTO_UDP, otherwise="drop"),
)


def add_filter(index: int, *, drops_advertisements: bool) -> None:
    """Drop outgoing link-local frames on this interface, and optionally router advertisements.

    Does nothing if the filter already exists. Raises OSError.
    """
    with suppress(FileExistsError):
        program = (*_LINK_LOCAL, *(_ADVERTISEMENTS if drops_advertisements else ()))
        attach_program(index, EGRESS, program, replaces=False)
