"""Classic BPF programs as `tc` filters. They are encoded here, because pyroute2 can only attach eBPF."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.host.netlink.netlink_socket import CREATE, EXCLUSIVE, NESTED, encode_attributes, request

# From linux/rtnetlink.h, pkt_sched.h and pkt_cls.h.
_NEWQDISC = 36
_NEWTFILTER = 44
_TCA_KIND = 1
_TCA_OPTIONS = 2
_TCA_BPF_OPS_LEN = 4
_TCA_BPF_OPS = 5
_TCA_BPF_FLAGS = 8
_DIRECT_ACTION = 1
_CLSACT_HANDLE = 0xFFFF0000
_CLSACT_PARENT = 0xFFFFFFF1
INGRESS = 0xFFFFFFF2
EGRESS = 0xFFFFFFF3
_TC_ACT_UNSPEC = 0xFFFFFFFF
_TC_ACT_SHOT = 2
#: tcmsg: interface, handle, parent, priority and protocol.
_TCMSG: Final = struct.Struct("=4xiIII")
_ETH_P_ALL: Final = 3
_PRIORITY: Final = 30565

# From linux/filter.h.
LOAD_WORD = 32
LOAD_HALF = 40
LOAD_BYTE = 48
IF_EQUAL = 21
IF_GREATER = 37
IF_ANY_BIT = 69
_RETURN = 6
AND: Final = 84
#: The offset from which LOAD_WORD reads the firewall mark: SKF_AD_OFF + SKF_AD_MARK.
MARK: Final = 0xFFFFF000 + 20


class Instruction(NamedTuple):
    """A BPF instruction. `then` and `otherwise` are jump labels; empty means the next instruction."""

    code: int
    value: int
    then: str = ""
    otherwise: str = ""


#: Instructions, and labels for the instruction that follows.
Program = Sequence[Instruction | str]

_VERDICTS: Final[Program] = (
    "pass",
    Instruction(_RETURN, _TC_ACT_UNSPEC),
    "drop",
    Instruction(_RETURN, _TC_ACT_SHOT),
)


def add_qdisc(index: int) -> None:
    """Give the interface the qdisc that holds filters, unless it has one. Raises OSError."""
    with suppress(FileExistsError):
        qdisc = _TCMSG.pack(index, _CLSACT_HANDLE, _CLSACT_PARENT, 0)
        request(_NEWQDISC, qdisc + encode_attributes({_TCA_KIND: "clsact"}), CREATE | EXCLUSIVE)


def attach_program(index: int, direction: int, program: Program, *, replaces: bool) -> None:
    """Filter an interface's INGRESS or EGRESS. Raises OSError.

    The program jumps to "pass" or "drop". A frame also passes at its end, and if it is too short for a load.
    """
    code = _assemble((*program, *_VERDICTS))
    options = encode_attributes(
        {
            _TCA_BPF_OPS_LEN: struct.pack("=H", len(code)),
            _TCA_BPF_OPS: b"".join(code),
            _TCA_BPF_FLAGS: _DIRECT_ACTION,
        }
    )
    add_qdisc(index)
    header = _TCMSG.pack(index, 1, direction, _PRIORITY << 16 | socket.htons(_ETH_P_ALL))
    attributes = encode_attributes({_TCA_KIND: "bpf", _TCA_OPTIONS | NESTED: options})
    request(_NEWTFILTER, header + attributes, CREATE if replaces else CREATE | EXCLUSIVE)


def _assemble(program: Program) -> list[bytes]:
    """Return a struct sock_filter for each instruction."""
    instructions: list[Instruction] = []
    labels: dict[str, int] = {}
    for item in program:
        if isinstance(item, str):
            labels[item] = len(instructions)
        else:
            instructions.append(item)
    return [
        struct.pack("=HBBI", code, *(labels[label] - following if label else 0 for label in targets), value)
        for following, (code, value, *targets) in enumerate(instructions, 1)
    ]
