"""Classic BPF programs as `tc` filters. They are encoded here, because pyroute2 can only attach eBPF."""

from __future__ import annotations

import errno
import socket
import struct
from contextlib import suppress
from typing import Final

from weave_cli.host.devices.frame_rules import Rules, compile_rules
from weave_cli.host.netlink.netlink_socket import CREATE, EXCLUSIVE, NESTED, encode_attributes, request

# From linux/rtnetlink.h, pkt_sched.h and pkt_cls.h.
_NEWQDISC = 36
_NEWTFILTER = 44
_DELTFILTER = 45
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
#: tcmsg: interface, handle, parent, priority and protocol.
_TCMSG: Final = struct.Struct("=4xiIII")
_ETH_P_ALL: Final = 3
PRIORITY: Final = 30565


def add_qdisc(index: int) -> None:
    """Give the interface the qdisc that holds filters, unless it has one. Raises OSError."""
    with suppress(FileExistsError):
        qdisc = _TCMSG.pack(index, _CLSACT_HANDLE, _CLSACT_PARENT, 0)
        request(_NEWQDISC, qdisc + encode_attributes({_TCA_KIND: "clsact"}), CREATE | EXCLUSIVE)


def attach_program(
    index: int, direction: int, rules: Rules, *, replaces: bool, priority: int = PRIORITY
) -> None:
    """Filter an interface's INGRESS or EGRESS. Filters with a lower priority run first. Raises OSError."""
    code = compile_rules(rules)
    options = encode_attributes(
        {
            _TCA_BPF_OPS_LEN: struct.pack("=H", len(code)),
            _TCA_BPF_OPS: b"".join(code),
            _TCA_BPF_FLAGS: _DIRECT_ACTION,
        }
    )
    add_qdisc(index)
    header = _TCMSG.pack(index, 1, direction, priority << 16 | socket.htons(_ETH_P_ALL))
    attributes = encode_attributes({_TCA_KIND: "bpf", _TCA_OPTIONS | NESTED: options})
    request(_NEWTFILTER, header + attributes, CREATE if replaces else CREATE | EXCLUSIVE)


def remove_program(index: int, direction: int, priority: int) -> None:
    """Remove the filter with this priority, if there is one. Raises OSError."""
    header = _TCMSG.pack(index, 0, direction, priority << 16 | socket.htons(_ETH_P_ALL))
    try:
        request(_DELTFILTER, header + encode_attributes({_TCA_KIND: "bpf"}))
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EINVAL, errno.EOPNOTSUPP):  # no filter, qdisc or support
            raise
