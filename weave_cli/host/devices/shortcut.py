"""`tc` filters that send a flow's frames straight from one bridge port to another. For each flow, in effect:

    tc filter add dev PORT ingress pref 65530 u32 match ether dst MAC match ether src MAC \\
        action mirred egress redirect dev OTHER

The filters of a port form a tree, so that a frame is compared with a few of them, however many there are:

    root         selects IP packets that the bridge would forward unchanged
    dispatch     leads to one bucket in each of the next two
    by source, by destination     256 buckets each, by the last byte of that MAC address

They come after the operator's filters, and the egress filters of the other port still apply. They are encoded
here, because pyroute2's u32 filters have no hash tables.

The buckets of a port hold at most 4,096 flows. All other frames cross the bridge as usual: ARP, broadcasts,
multicast, and frames whose source address is new on that port, so that the bridge learns it.
"""

from __future__ import annotations

import errno
import itertools
import socket
import struct
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.host.netlink.links import dump_links
from weave_cli.host.netlink.netlink_socket import CREATE, EXCLUSIVE, NESTED, encode_attributes, request
from weave_cli.net.networks import find_network

# From linux/rtnetlink.h, pkt_sched.h, pkt_cls.h and tc_act/tc_mirred.h.
_NEWTFILTER = 44
_DELTFILTER = 45
_INGRESS = 0xFFFFFFF2
_TCA_KIND = 1
_TCA_OPTIONS = 2
_HASH = 2
_LINK = 3
_DIVISOR = 4
_SELECTOR = 5
_ACTIONS = 7
_TERMINAL = 1
_MIRRED_PARMS = 2
_STOLEN = 4
_EGRESS_REDIRECT = 1
_ETH_P_ALL: Final = 3
_PRIORITY: Final = 65530

#: A u32 handle has 12 bits for the table, 8 for the bucket and 12 for the node.
_DISPATCH: Final = 0x7E1 << 20
_BY_SOURCE: Final = 0x7E2 << 20
_BY_DESTINATION: Final = 0x7E3 << 20
_BUCKET_SIZE: Final = 8

#: Compares four bytes: their offset from the IP header, a mask and a value.
_Key = tuple[int, int, int]
_IPV4: Final = (-4, 0xFFFF, 0x0800)
_IPV6: Final = (-4, 0xFFFF, 0x86DD)
_UNFRAGMENTED: Final = (4, 0x3FFF, 0)


def prepare_port(port: int, mtu: int) -> None:
    """Replace the port's filters with empty tables. Raises OSError."""
    clear_port(port)
    _add(port, _DISPATCH, {_DIVISOR: 1})
    for table, offset in ((_BY_SOURCE, -6), (_BY_DESTINATION, -12)):
        _add(port, table, {_DIVISOR: 256})
        _add(port, 0, {_HASH: _DISPATCH, _LINK: table, _SELECTOR: _select((), hash_offset=offset)})
    for keys in _list_packet_kinds(mtu):
        _add(port, 0, {_LINK: _DISPATCH, _SELECTOR: _select(keys)})


def _list_packet_kinds(mtu: int) -> Iterator[Sequence[_Key]]:
    """Yield the keys for each kind of packet that may bypass the bridge.

    Fragments and oversized packets may not, because br_netfilter reassembles and fragments them.
    TCP negotiates its size, and the kernel passes many of its segments as one large packet.
    """
    yield _IPV4, (6, 0x3FFF00FF, socket.IPPROTO_TCP)
    yield _IPV6, (4, 0xFF00, socket.IPPROTO_TCP << 8)
    for mask, length in _list_lengths_below(mtu):
        yield _IPV4, (0, mask, length), _UNFRAGMENTED
    for mask, length in _list_lengths_below(mtu - 40):
        yield _IPV6, (4, mask << 16 | 0xFF00, length << 16 | socket.IPPROTO_UDP << 8)


def _list_lengths_below(limit: int) -> Iterator[tuple[int, int]]:
    """Yield masks and values that match the numbers below `limit`, rounded down to a multiple of 16."""
    for size in (1 << bit for bit in range(15, 3, -1)):
        if limit & size:
            yield 0x10000 - size, limit & -2 * size


def choose_handle(macs: bytes, taken: Container[int]) -> int | None:
    """Return a free place for the flow in the emptier of its two buckets; None if both are full.

    `macs` is the start of its frames: destination and source address.
    """
    buckets = (_BY_SOURCE | macs[11] << 12, _BY_DESTINATION | macs[5] << 12)
    handles = (bucket | node for node, bucket in itertools.product(range(1, _BUCKET_SIZE + 1), buckets))
    return next((handle for handle in handles if handle not in taken), None)


def add_flow(port: int, handle: int, macs: bytes, target: int) -> None:
    """Redirect the flow's frames from a prepared port to the device with index `target`. Raises OSError."""
    keys = [(start - 14, 0xFFFFFFFF, int.from_bytes(macs[start : start + 4], "big")) for start in (8, 4, 0)]
    mirred = encode_attributes({_MIRRED_PARMS: struct.pack("=8xi8xii", _STOLEN, _EGRESS_REDIRECT, target)})
    action = encode_attributes({_TCA_KIND: "mirred", _TCA_OPTIONS | NESTED: mirred})
    options: dict[int, bytes | int] = {
        _HASH: handle & ~0xFFF,
        _SELECTOR: _select(keys, flags=_TERMINAL),
        _ACTIONS | NESTED: encode_attributes({1 | NESTED: action}),
    }
    _add(port, handle, options)


def remove_flow(port: int, handle: int) -> None:
    """Remove a flow's filter, if it still exists. Raises OSError."""
    try:
        request(_DELTFILTER, _encode_filter(port, handle))
    except OSError as error:
        # EINVAL: the port has lost its qdisc.
        if error.errno not in (errno.ENODEV, errno.ENOENT, errno.EINVAL):
            raise


def clear_port(port: int) -> None:
    """Remove all our filters from a port. Raises OSError."""
    remove_flow(port, 0)


def clear_all_ports() -> None:
    """Remove the filters that a killed router has left on the ports of our bridges."""
    with suppress(OSError):  # a kernel without traffic control
        links = dump_links()
        bridges = {link.index for link in links if find_network(link.name)}
        for link in links:
            if link.master in bridges:
                clear_port(link.index)


def _select(keys: Sequence[_Key], *, flags: int = 0, hash_offset: int = 0) -> bytes:
    """Encode struct tc_u32_sel. The bucket is the last of the four bytes at `hash_offset`."""
    header = struct.pack("=BxB7xh", flags, len(keys), hash_offset) + struct.pack("!I", 0xFF)
    return header + b"".join(
        struct.pack("!II", mask, value) + struct.pack("=i4x", offset) for offset, mask, value in keys
    )


def _add(port: int, handle: int, options: Mapping[int, bytes | int]) -> None:
    nested = encode_attributes({_TCA_OPTIONS | NESTED: encode_attributes(options)})
    request(_NEWTFILTER, _encode_filter(port, handle) + nested, CREATE | EXCLUSIVE)


def _encode_filter(port: int, handle: int) -> bytes:
    tcmsg = struct.pack("=4xiIII", port, handle, _INGRESS, _PRIORITY << 16 | socket.htons(_ETH_P_ALL))
    return tcmsg + encode_attributes({_TCA_KIND: "u32"})
