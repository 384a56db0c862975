"""Builds Ethernet frames, and runs `tc` filters on them in the kernel, without privileges."""

from __future__ import annotations

import ctypes
import socket
import struct
from ipaddress import ip_address

from weave_cli.host.devices.frame_fields import FIREWALL_MARK
from weave_cli.host.devices.frame_rules import DROP, PASS, FilterAction, Rules, compile_rules
from weave_cli.host.netlink.links import pack_mac

SYN = 0x02
RST = 0x04
ACK = 0x10
BROADCAST = "ff:ff:ff:ff:ff:ff"

_SO_ATTACH_FILTER = 26
_LOAD_MARK = struct.pack("=HBBI", 0x20, 0, 0, FIREWALL_MARK.offset)

#: An IP protocol number, and the bytes that follow the IP header.
Payload = tuple[int, bytes]

UDP: Payload = (socket.IPPROTO_UDP, struct.pack(">HHHH", 4000, 53, 8, 0))


def run_filter(rules: Rules, frame: bytes, *, mark: int = 0) -> FilterAction:
    """Run the program as a socket filter, which cuts a datagram to the length that the program returns.

    Raises BlockingIOError if the program reads past the end of the frame. Unix sockets have no firewall mark,
    so the program gets it as a constant.
    """
    load_constant = struct.pack("=HBBI", 0, 0, 0, mark)
    program = [load_constant if code == _LOAD_MARK else code for code in compile_rules(rules)]
    buffer = ctypes.create_string_buffer(b"".join(program))
    sender, receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with sender, receiver:
        description = struct.pack("HP", len(program), ctypes.addressof(buffer))
        receiver.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, description)
        sender.send(frame)
        return {len(frame): PASS, DROP.value: DROP}[len(receiver.recv(65536, socket.MSG_DONTWAIT))]


def check_filter(rules: Rules, frame: bytes, expected: FilterAction) -> None:
    """Check the action, and that cutting the frame short does not get it past the filter."""
    assert run_filter(rules, frame) is expected
    actions = {run_filter(rules, frame[:length]) for length in range(14, len(frame))}
    assert actions <= {expected, DROP}


def ethernet(packet: bytes, source: str = "02:00:00:00:00:01", to: str = "02:00:00:00:00:02") -> bytes:
    """Build a frame. `packet` starts with its EtherType."""
    return pack_mac(to) + pack_mac(source) + packet


def vlan(number: int, packet: bytes) -> bytes:
    return struct.pack(">HH", 0x8100, number) + packet


def arp(mac: str, sender: str, target: str, *, hardware: int = 1) -> bytes:
    header = struct.pack(">HHHBBH", 0x0806, hardware, 0x0800, 6, 4, 1)
    return header + pack_mac(mac) + ip_address(sender).packed + bytes(6) + ip_address(target).packed


def ipv4(
    source: str, to: str, payload: Payload = UDP, *, ttl: int = 64, fragment: int = 0, options: bytes = b""
) -> bytes:
    protocol, data = payload
    size = 20 + len(options)
    header = struct.pack(">HBxH2xHBB2x", 0x0800, 0x40 | size // 4, size + len(data), fragment, ttl, protocol)
    return header + ip_address(source).packed + ip_address(to).packed + options + data


def ipv6(source: str, to: str, payload: Payload = UDP, *, ttl: int = 64) -> bytes:
    protocol, data = payload
    header = struct.pack(">HIHBB", 0x86DD, 6 << 28, len(data), protocol, ttl)
    return header + ip_address(source).packed + ip_address(to).packed + data


def extension(kind: int, payload: Payload) -> Payload:
    """Put an IPv6 extension header before the payload."""
    protocol, data = payload
    return kind, struct.pack("B7x", protocol) + data


def tcp(flags: int) -> Payload:
    return socket.IPPROTO_TCP, struct.pack(">HH8xBB6x", 4000, 80, 0x50, flags)


def icmp(kind: int, code: int = 0) -> Payload:
    return socket.IPPROTO_ICMP, struct.pack("BB6x", kind, code)


def icmp6(kind: int, body: bytes = b"") -> Payload:
    return socket.IPPROTO_ICMPV6, struct.pack("B7x", kind) + body


def solicitation(target: str, *macs: str) -> Payload:
    return icmp6(135, ip_address(target).packed + b"".join(b"\1\1" + pack_mac(mac) for mac in macs))


def advertisement(target: str, *macs: str) -> Payload:
    return icmp6(136, ip_address(target).packed + b"".join(b"\2\1" + pack_mac(mac) for mac in macs))
