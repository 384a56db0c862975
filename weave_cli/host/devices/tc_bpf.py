"""Classic BPF programs as `tc` filters. They are encoded here, because pyroute2 can only attach eBPF."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from typing import Final, NamedTuple

from weave_cli.host.devices.frame_rules import Rules, compile_rules
from weave_cli.host.netlink.netlink_socket import (
    CREATE,
    EXCLUSIVE,
    NESTED,
    encode_attributes,
    list_objects,
    open_events,
    read_attributes,
    read_text,
    request,
    split_messages,
)

# From linux/rtnetlink.h, pkt_sched.h and pkt_cls.h.
_RTNLGRP_TC = 4
_NEWQDISC = 36
_DELQDISC = 37
_GETQDISC = 38
_NEWTFILTER = 44
_DELTFILTER = 45
_GETTFILTER = 46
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
_HANDLE: Final = 1
#: The last of our priorities. Filters with a lower one run first.
PRIORITY: Final = 30565
CLSACT: Final = "clsact"


class Slot(NamedTuple):
    """The place of one of our filters on an interface."""

    direction: int
    """INGRESS or EGRESS."""
    priority: int


Filters = Mapping[Slot, Rules]


def add_qdisc(index: int) -> bool:
    """Give the interface the qdisc that holds filters; False if it has one. Raises OSError."""
    with suppress(FileExistsError):
        qdisc = _TCMSG.pack(index, _CLSACT_HANDLE, _CLSACT_PARENT, 0)
        request(_NEWQDISC, qdisc + encode_attributes({_TCA_KIND: CLSACT}), CREATE | EXCLUSIVE)
        return True
    return False


def attach_filters(index: int, filters: Filters, *, replaces: bool) -> None:
    """Add filters to an interface. Without `replaces`, those that exist stay as they are. Raises OSError."""
    add_qdisc(index)
    # A qdisc of the kind `ingress` takes the filters of both directions, so the right one must come last.
    for slot in sorted(filters, key=lambda slot: slot.direction == INGRESS):
        with suppress(FileExistsError):
            _attach_program(index, slot, filters[slot], replaces=replaces)


def _attach_program(index: int, slot: Slot, rules: Rules, *, replaces: bool) -> None:
    code = compile_rules(rules)
    options = encode_attributes(
        {
            _TCA_BPF_OPS_LEN: struct.pack("=H", len(code)),
            _TCA_BPF_OPS: b"".join(code),
            _TCA_BPF_FLAGS: _DIRECT_ACTION,
        }
    )
    header = _encode_header(index, _HANDLE, slot)
    attributes = encode_attributes({_TCA_KIND: "bpf", _TCA_OPTIONS | NESTED: options})
    request(_NEWTFILTER, header + attributes, CREATE if replaces else CREATE | EXCLUSIVE)


def remove_filter(index: int, slot: Slot) -> None:
    """Remove the filter in this slot, if there is one. Raises OSError."""
    header = _encode_header(index, 0, slot)
    try:
        request(_DELTFILTER, header + encode_attributes({_TCA_KIND: "bpf"}))
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EINVAL, errno.EOPNOTSUPP):  # no filter, qdisc or support
            raise


def has_filter(index: int, slot: Slot) -> bool:
    """Whether the slot holds a program. Its code may be that of an earlier release. Raises OSError."""
    bodies = _dump(_GETTFILTER, _encode_header(index, 0, slot))
    return any(_TCMSG.unpack_from(body)[1] == _HANDLE and _read_kind(body) == "bpf" for body in bodies)


def read_filter_qdiscs() -> dict[int, str]:
    """Return the kind of the qdisc that holds each interface's filters, by index. Raises OSError."""
    qdiscs = {}
    for body in _dump(_GETQDISC, bytes(_TCMSG.size)):
        index, _, parent, _ = _TCMSG.unpack_from(body)
        if parent == _CLSACT_PARENT:
            qdiscs[index] = _read_kind(body)
    return qdiscs


def open_filter_events() -> AbstractContextManager[socket.socket]:
    """Open a socket whose datagrams `read_removals` decodes. Raises OSError."""
    return open_events(_RTNLGRP_TC)


def read_removals(datagram: bytes) -> Iterator[int]:
    """Yield the index of each interface that may have lost one of our filters."""
    for kind, _, body in split_messages(datagram):
        if kind in (_DELQDISC, _DELTFILTER):
            index, _, _, info = _TCMSG.unpack_from(body)
            # The shortcut's filters have a higher priority, and come and go all the time.
            if kind == _DELQDISC or info >> 16 <= PRIORITY:
                yield index


def _dump(kind: int, header: bytes) -> list[bytes]:
    try:
        return list_objects(kind, header)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:  # a kernel without traffic control
            raise
        return []


def _read_kind(body: bytes) -> str:
    return read_text(read_attributes(body[_TCMSG.size :]).get(_TCA_KIND))


def _encode_header(index: int, handle: int, slot: Slot) -> bytes:
    return _TCMSG.pack(index, handle, slot.direction, slot.priority << 16 | socket.htons(_ETH_P_ALL))
