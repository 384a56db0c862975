"""Raw netlink, for events and what pyroute2 lacks or is too slow for.

All functions work in the calling thread's network namespace, and raise OSError. Messages are laid out as in
linux/netlink.h, rtnetlink.h, if_addr.h and neighbour.h, in native byte order:

    nlmsghdr      length u32, type u16, flags u16, sequence u32, port u32; then one of the next five
    nlmsgerr      negated errno i32, 0 for success
    ifinfomsg     family u8, pad u8, type u16, index i32, flags u32, change u32
    ifaddrmsg     family u8, prefix length u8, flags u8, scope u8, index u32
    ndmsg         family u8, pad u8 and u16, index i32, state u16, flags u8, type u8
    rtmsg         family, prefix length, source length, TOS, table, protocol, scope, type: u8; flags u32
    attributes    length u16, type u16, value, padding to 4 bytes; some contain attributes

Events are read here because a pyroute2 socket is unusable after an overflow. Requests that come in thousands
(forwarding entries, routes, tracked connections) take 0.06 ms of CPU time here, and 0.7 to 2 ms in pyroute2.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from weave_cli.base.host_text import decode_text

HEADER: Final = struct.Struct("=IHHII")
LINK: Final = struct.Struct("=BxHiII")
ADDRESS: Final = struct.Struct("=BBBBI")
NEIGHBOUR: Final = struct.Struct("=BxxxiHBB")
ROUTE: Final = struct.Struct("=BBxxBBBB4x")
_ATTRIBUTE: Final = struct.Struct("=HH")

# Message types and flags.
_ERROR = 2
_DONE = 3
_BATCH_BEGIN = 16
_BATCH_END = 17
NEWLINK = 16
DELLINK = 17
GETLINK = 18
GETADDR = 22
NEWNEIGH = 28
DELNEIGH = 29
GETROUTE = 26
GETNEIGH = 30
GETRULE = 34
_REQUEST = 0x1
_ACKNOWLEDGE = 0x4
_DUMP_INTERRUPTED = 0x10
_DUMP = 0x300
REPLACE = 0x100
EXCLUSIVE = 0x200
CREATE = 0x400
APPEND = 0x800
# Bits of an attribute's type.
NESTED = 0x8000
_TYPE_MASK = 0x3FFF
# Socket options.
_SOL_NETLINK = 270
_ADD_MEMBERSHIP = 1
_GET_STRICT_CHK = 12

MAX_DATAGRAM_SIZE: Final = 1 << 16
#: After this many interrupted dumps, return the last one. On some hosts, devices change constantly.
MAX_DUMPS: Final = 20
_TIMEOUT_S: Final = 10.0

#: Not taken from `socket`, because clients on macOS also import this module.
_NETLINK_ROUTE: Final = 0


def open_socket(protocol: int = _NETLINK_ROUTE) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
    sock.settimeout(_TIMEOUT_S)
    return sock


@contextmanager
def open_events(group: int, protocol: int = _NETLINK_ROUTE) -> Iterator[socket.socket]:
    """Open a non-blocking socket for kernel events. `group` is the group's number, not its bit mask."""
    with open_socket(protocol) as events:
        events.setblocking(False)
        events.bind((0, 0))
        events.setsockopt(_SOL_NETLINK, _ADD_MEMBERSHIP, group)
        yield events


def request(kind: int, body: bytes, flags: int = 0, protocol: int = _NETLINK_ROUTE) -> bytes:
    """Change or get one object, and return the body of the response."""
    with open_socket(protocol) as kernel:
        kernel.send(encode_request(kind, body, flags | _ACKNOWLEDGE))
        response_kind, _, response = next(split_messages(kernel.recv(MAX_DATAGRAM_SIZE)))
    _raise_error(response_kind, response)
    return response


def request_batch(
    protocol: int, subsystem: int, messages: Sequence[tuple[int, bytes, int]], *, commit: bool
) -> None:
    """Apply netfilter messages, each a type, a body and flags, all or none. Without `commit`, only check."""
    header = bytes(2) + subsystem.to_bytes(2, "big")
    batch = encode_request(_BATCH_BEGIN, header, 0)
    batch += b"".join(encode_request(kind, body, flags | _ACKNOWLEDGE) for kind, body, flags in messages)
    with open_socket(protocol) as kernel:
        kernel.send(batch + encode_request(_BATCH_END, header, 0) if commit else batch)
        for _ in messages:
            response_kind, _, response = next(split_messages(kernel.recv(MAX_DATAGRAM_SIZE)))
            _raise_error(response_kind, response)


def list_objects(
    kind: int,
    body: bytes,
    protocol: int = _NETLINK_ROUTE,
    *,
    is_strict: bool = False,
    must_be_consistent: bool = False,
) -> list[bytes]:
    """Return the bodies of all objects of a kind. Without `is_strict`, the kernel ignores most filters."""
    with open_socket(protocol) as kernel:
        if is_strict:
            kernel.setsockopt(_SOL_NETLINK, _GET_STRICT_CHK, 1)
        return dump_objects(kernel, kind, body, must_be_consistent=must_be_consistent)


def dump_objects(
    kernel: socket.socket, kind: int, body: bytes, *, must_be_consistent: bool = False
) -> list[bytes]:
    """Dump objects, and retry if they changed during the dump, since some may then be missing."""
    for _ in range(MAX_DUMPS):
        kernel.send(encode_request(kind, body, _DUMP))
        messages: list[tuple[int, int, bytes]] = []
        while not messages or messages[-1][0] != _DONE:
            messages += split_messages(kernel.recv(MAX_DATAGRAM_SIZE))
            _raise_error(messages[-1][0], messages[-1][2])
        if not any(flags & _DUMP_INTERRUPTED for _, flags, _ in messages):
            break
    else:
        if must_be_consistent:
            raise OSError(errno.EBUSY, "dump interrupted by concurrent changes")
    return [payload for _, _, payload in messages[:-1]]


def raise_dump_error(datagram: bytes) -> None:
    """Raise OSError if the datagram ends a dump that has failed."""
    for kind, _, body in split_messages(datagram):
        if kind == _DONE:
            _raise_error(kind, body)


def _raise_error(kind: int, body: bytes) -> None:
    """Raise the error that a message reports. A dump that fails after its start reports it in NLMSG_DONE."""
    if kind in (_ERROR, _DONE) and (code := -read_number(body)) > 0:
        raise OSError(code, os.strerror(code))


def encode_request(kind: int, body: bytes, flags: int) -> bytes:
    return HEADER.pack(HEADER.size + len(body), kind, flags | _REQUEST, 0, 0) + body


def encode_attributes(values: Mapping[int, bytes | str | int]) -> bytes:
    """Encode values by attribute type. Integers have 32 bits."""
    encoded = b""
    for kind, value in values.items():
        if isinstance(value, str):
            value = value.encode(errors="surrogateescape") + b"\0"
        elif isinstance(value, int):
            value = struct.pack("=i", value)
        encoded += _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)
    return encoded


def split_messages(datagram: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield the type, flags and body of each message."""
    start = 0
    while start + HEADER.size <= len(datagram):
        length, kind, flags, *_ = HEADER.unpack_from(datagram, start)
        yield kind, flags, datagram[start + HEADER.size : start + length]
        start += max(length + -length % 4, HEADER.size)


def read_attributes(data: bytes) -> dict[int, bytes]:
    """Decode attributes into values by type."""
    return dict(split_attributes(data))


def split_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute. In a list, all have the same type."""
    start = 0
    while start + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, start)
        yield kind & _TYPE_MASK, data[start + _ATTRIBUTE.size : start + length]
        start += max(length + -length % 4, _ATTRIBUTE.size)


def read_index(body: bytes) -> int:
    """Decode only the device's index in a message about a device or an address."""
    return read_number(body[4:8])


def read_number(data: bytes | None) -> int:
    """Decode the leading integer of up to 32 bits; 0 for a missing attribute."""
    return int.from_bytes((data or b"")[:4], sys.byteorder, signed=True)


def read_text(data: bytes | None) -> str:
    return decode_text((data or b"").rstrip(b"\0"))
