"""Reads and sets the local address of single packets on a UDP socket that is bound to all addresses."""

from __future__ import annotations

import socket
import struct
from functools import lru_cache
from typing import Final

from weave_cli.base.host_port import WILDCARDS
from weave_cli.host.netlink.ip_sockets import pack_ip, unpack_ip
from weave_cli.net.addresses import is_ipv6

# From linux/in.h and ipv6.h.
_IP_PKTINFO: Final = 8
_PKTINFO: Final = struct.Struct("=4x4s4x")  # interface, local address, destination in the header
_PKTINFO6: Final = struct.Struct("=16s4x")  # local address, interface

_MAX_ADDRESSES: Final = 256


def request_local_ips(udp: socket.socket) -> None:
    """Have the kernel attach each packet's local address, unless the socket is bound to a single one."""
    if udp.getsockname()[0] not in WILDCARDS:
        return
    if udp.family == socket.AF_INET6:  # this also covers IPv4, with mapped addresses
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    else:
        udp.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)


def read_local_ip(packet_info: bytes) -> str:
    """Decode what the kernel has attached; empty if there is nothing."""
    if not packet_info:
        return ""
    (packed,) = (_PKTINFO if len(packet_info) == _PKTINFO.size else _PKTINFO6).unpack(packet_info)
    return unpack_ip(packed)


@lru_cache(_MAX_ADDRESSES)
def make_source_control(local_ip: str) -> tuple[tuple[int, int, bytes], ...]:
    """The ancillary data with which `sendmsg` sends from this address; none if it is empty.

    It names no interface, so that the host's routes still apply.
    """
    if not local_ip:
        return ()
    if is_ipv6(local_ip):
        return ((socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, _PKTINFO6.pack(pack_ip(local_ip))),)
    return ((socket.IPPROTO_IP, _IP_PKTINFO, _PKTINFO.pack(pack_ip(local_ip))),)
