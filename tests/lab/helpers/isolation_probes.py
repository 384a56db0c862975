"""Probes for the guarantees of docs/security.md. Each reports what got through and makes no lasting change.

They use sockets inside the network namespaces of hosts and containers. Those of containers need no more than
NET_RAW, which Docker grants by default.
"""

from __future__ import annotations

import ctypes
import os
import select
import socket
import struct
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.queries import find_pid
from weave_cli.host.netlink.links import dump_addresses, dump_links
from weave_cli.host.netlink.netns import call_in_namespace_fd
from weave_cli.net.networks import SHARED_VNI

T = TypeVar("T")

#: A bridge treats these differently from other multicast addresses (IEEE 802.1D).
LINK_LOCAL_MACS: Final = tuple(bytes((0x01, 0x80, 0xC2, 0, 0, last)) for last in range(16))
BROADCAST_MAC: Final = b"\xff" * 6
NOBODY: Final = 65534

_ALL_NODES_MAC: Final = bytes.fromhex("333300000001")
_PROBE_MAC: Final = bytes.fromhex("0a0000000099")
_PROBE_ADDRESS6: Final = "fe80::bad"
_IPV4, _ARP, _IPV6, _EXPERIMENTAL = b"\x08\x00", b"\x08\x06", b"\x86\xdd", b"\x88\xb5"
#: VLAN 0: br_netfilter skips such frames, and the receiver treats them as untagged.
_PRIORITY_TAG: Final = b"\x81\x00\x00\x00"
_ALL_PROTOCOLS: Final = 3
_IP_PKTINFO, _IP_FREEBIND = 8, 15
#: How long to wait for a packet that should not arrive.
_WAIT_S: Final = 0.5


class Namespace(NamedTuple):
    """The network namespace of a lab host, of a container, or one that `ip netns` knows."""

    path: Path

    @classmethod
    def of(cls, host: LabHost, container: str | None = None) -> Namespace:
        pid = find_pid(host, container) if container else 1
        return cls(host.outside(f"/proc/{pid}/ns/net"))

    @classmethod
    def named(cls, name: str) -> Namespace:
        return cls(Path("/run/netns", name))

    def call(self, function: Callable[[], T]) -> T:
        with self.path.open() as opened:
            return call_in_namespace_fd(opened.fileno(), function)

    def socket(self, family: int, kind: int, protocol: int = 0, *, user: int = 0) -> socket.socket:
        def create() -> socket.socket:
            ctypes.CDLL(None).setfsuid(user)  # the socket's owner; only this thread changes
            return socket.socket(family, kind, protocol)

        return self.call(create)

    def interfaces(self) -> list[str]:
        return [link.name for link in self.call(dump_links) if link.kind == "veth" and link.is_up]

    def has_ipv6(self) -> bool:
        return self.call(Path("/proc/thread-self/net/if_inet6").exists)


def probe_host_entry(
    container: Namespace, host: Namespace, macs: Iterable[bytes] = LINK_LOCAL_MACS
) -> set[str]:
    """Send UDP in both families and ARP to these MAC addresses, from each interface of the container.

    Returns what the host accepted, such as "udp4 on vethwl1234567". Packets that it accepted on the bridges
    `weave`, `docker0` and `docker_gwbridge` themselves are left out: containers may talk to the host there.
    """
    links = host.call(dump_links)
    closed = {link.index: link.name for link in links if link.master or link.name.startswith("weavebr-")}
    closed_macs = {link.mac: link.name for link in links if link.index in closed}
    open_macs = {link.mac for link in links if link.index not in closed}
    with ExitStack() as stack:
        udp4 = stack.enter_context(host.socket(socket.AF_INET, socket.SOCK_DGRAM))
        udp4.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        udp4.bind(("0.0.0.0", 0))
        arp = stack.enter_context(_listen(container, _ARP))
        listeners = [udp4, arp]
        packets = [_udp4(udp4.getsockname()[1], b"probe"), *map(_arp_probe, _list_ipv4_addresses(host))]
        if host.has_ipv6():
            udp6 = stack.enter_context(host.socket(socket.AF_INET6, socket.SOCK_DGRAM))
            udp6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            udp6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            udp6.bind(("::", 0))
            listeners.append(udp6)
            packets.append(_udp6(udp6.getsockname()[1], b"probe"))
        _send(container, macs, packets)
        entered = set()
        for listener in _wait(listeners):
            data, control, _, _ = listener.recvmsg(2048, 128)
            if listener is arp:
                mac = data[6:12].hex(":")
                # A bridge may have the MAC address of one of its ports.
                if data[:6] == _PROBE_MAC and mac in closed_macs and mac not in open_macs:
                    entered.add(f"arp on {closed_macs[mac]}")
                continue
            (index,) = struct.unpack_from("i", control[0][2], 0 if listener is udp4 else 16)
            if index in closed:
                entered.add(f"udp{4 if listener is udp4 else 6} on {closed[index]}")
        return entered


def probe_vxlan_from_container(container: Namespace, victim: Namespace, port: int = 6784) -> bool:
    """Whether a container gets frames into the automatic network by the VXLAN port of its own host.

    victim: a container of that network, on any host.
    """
    token = os.urandom(32)
    with _listen(victim, _EXPERIMENTAL) as listener:
        packets = _udp4(port, _vxlan(token)), _udp6(port, _vxlan(token))
        _send(container, (*LINK_LOCAL_MACS, BROADCAST_MAC), packets)
        return _receives(listener, token)


def probe_vxlan_as_user(
    host: Namespace,
    victim: Namespace,
    destination: str,
    *,
    source: str | None = None,
    port: int = 6784,
    user: int = NOBODY,
) -> bool:
    """Whether a user's VXLAN packet from this host reaches the victim, a container of the automatic network.

    source: forged with IP_FREEBIND, which needs no privilege. Addresses may be mapped, or have a zone.
    """
    token = os.urandom(32)
    with _listen(victim, _EXPERIMENTAL) as listener:
        send_as_user(host, _vxlan(token), destination, port, source=source, user=user)
        return _receives(listener, token)


def send_as_user(
    host: Namespace,
    data: bytes,
    destination: str,
    port: int,
    *,
    source: str | None = None,
    user: int = NOBODY,
) -> None:
    """Send a UDP datagram, unless the kernel refuses; source: as in `probe_vxlan_as_user`."""
    family, *_, target = host.call(
        lambda: socket.getaddrinfo(destination, port, flags=socket.AI_NUMERICHOST)
    )[0]
    with host.socket(family, socket.SOCK_DGRAM, user=user) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        if source is not None:
            sender.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
            sender.bind((source, 0))
        with suppress(OSError):
            sender.sendto(data, target)


def probe_router_advertisement(container: Namespace, victim: Namespace) -> set[str]:
    """Advertise the container as a router on all its interfaces, also in ways that evade simple filters.

    Returns the victim's interfaces that got a default route from it; the route is withdrawn afterwards.
    """
    macs = (_ALL_NODES_MAC, *LINK_LOCAL_MACS)
    _send(container, macs, _advertisements(lifetime_s=30))
    deadline = time.monotonic() + _WAIT_S
    while not _list_probe_routes(victim) and time.monotonic() < deadline:
        time.sleep(0.05)
    accepted = _list_probe_routes(victim)
    _send(container, macs, _advertisements(lifetime_s=0))
    return accepted


def probe_frames(
    container: Namespace, victim: Namespace, macs: Iterable[bytes] = (BROADCAST_MAC,)
) -> set[str]:
    """Send IPv4, IPv6 and other frames from each interface of the container, with and without a priority tag.

    Returns the kinds that reached any interface of the victim: "ipv4", "ipv6", "other", "tagged ipv4", ...
    """
    token = os.urandom(16)
    builders: dict[str, Callable[[bytes], bytes]] = {
        "ipv4": lambda data: _udp4(9, data),
        "ipv6": lambda data: _udp6(9, data),
        "other": lambda data: _EXPERIMENTAL + data,
    }
    packets = [
        tag + build(token + f"{prefix}{kind}".encode())
        for prefix, tag in (("", b""), ("tagged ", _PRIORITY_TAG))
        for kind, build in builders.items()
    ]
    with victim.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ALL_PROTOCOLS)) as listener:
        _send(container, macs, packets)
        frames = [listener.recv(65536) for _ in _wait([listener])]
    return {frame.partition(token)[2].decode() for frame in frames if token in frame}


def _send(container: Namespace, macs: Iterable[bytes], packets: Iterable[bytes]) -> None:
    """packets: each begins with its ethertype."""
    packets = list(packets)
    frames = [mac + _PROBE_MAC + packet for mac in macs for packet in packets]
    with container.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        for interface in container.interfaces():
            for frame in frames:
                sender.sendto(frame, (interface, 0))


def _listen(namespace: Namespace, ethertype: bytes) -> socket.socket:
    return namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(int.from_bytes(ethertype, "big")))


def _wait(listeners: list[socket.socket]) -> Iterator[socket.socket]:
    """Yield readable sockets until the time is up."""
    deadline = time.monotonic() + _WAIT_S
    while (left := deadline - time.monotonic()) > 0:
        yield from select.select(listeners, [], [], left)[0]


def _receives(listener: socket.socket, token: bytes) -> bool:
    return any(token in listener.recv(65536) for _ in _wait([listener]))


def _list_ipv4_addresses(host: Namespace) -> list[bytes]:
    """One is enough: Linux answers ARP for all of the host's addresses on any interface."""
    addresses = host.call(dump_addresses).values()
    packed = (cidr.address.to_bytes(4, "big") for cidrs in addresses for cidr in cidrs)
    return [address for address in packed if address[0] != 127][:1]


def _list_probe_routes(victim: Namespace) -> set[str]:
    if not victim.has_ipv6():
        return set()
    rows = map(str.split, victim.call(Path("/proc/thread-self/net/ipv6_route").read_text).splitlines())
    return {row[-1] for row in rows if row[4] == ip_address(_PROBE_ADDRESS6).packed.hex()}


def _checksum(data: bytes) -> bytes:
    total = sum(struct.unpack(f">{(len(data) + 1) // 2}H", data + bytes(len(data) % 2)))
    return (0xFFFF - total % 0xFFFF).to_bytes(2, "big")


def _vxlan(token: bytes) -> bytes:
    return (
        struct.pack(">II", 0x08 << 24, SHARED_VNI << 8) + BROADCAST_MAC + _PROBE_MAC + _EXPERIMENTAL + token
    )


def _udp4(port: int, data: bytes) -> bytes:
    """From 0.0.0.0 to 255.255.255.255, which passes reverse path filters."""
    header = struct.pack(">BBHIBB", 0x45, 0, 28 + len(data), 0, 64, socket.IPPROTO_UDP)
    addresses = bytes(4) + b"\xff" * 4
    udp = struct.pack(">HHHH", 40000, port, 8 + len(data), 0)
    return _IPV4 + header + _checksum(header + addresses) + addresses + udp + data


def _arp_probe(address: bytes) -> bytes:
    """From 0.0.0.0 (RFC 5227), for the same reason."""
    return _ARP + struct.pack(">HHBBH", 1, 0x0800, 6, 4, 1) + _PROBE_MAC + bytes(10) + address


def _udp6(port: int, data: bytes) -> bytes:
    return _ipv6(socket.IPPROTO_UDP, struct.pack(">HHH", 40000, port, 8 + len(data)), data)


def _ipv6(protocol: int, start: bytes, rest: bytes, extension: int | None = None) -> bytes:
    """To all nodes. start, rest: the payload around its checksum. extension: type of an empty header."""
    addresses = ip_address(_PROBE_ADDRESS6).packed + ip_address("ff02::1").packed
    pseudo_header = addresses + struct.pack(">II", len(start) + 2 + len(rest), protocol)
    payload = start + _checksum(pseudo_header + start + rest) + rest
    if extension is not None:
        payload, protocol = bytes((protocol,)) + bytes(7) + payload, extension
    return _IPV6 + struct.pack(">IHBB", 6 << 28, len(payload), protocol, 255) + addresses + payload


def _advertisements(lifetime_s: int) -> list[bytes]:
    """Router advertisements: plain, and after VLAN tags and extension headers (RFC 7113)."""
    body = struct.pack(">BBHII", 0, 0, lifetime_s, 0, 0)
    extensions = (
        socket.IPPROTO_HOPOPTS,
        socket.IPPROTO_DSTOPTS,
        socket.IPPROTO_ROUTING,
        socket.IPPROTO_FRAGMENT,
    )
    plain, *extended = (_ipv6(socket.IPPROTO_ICMPV6, b"\x86\0", body, kind) for kind in (None, *extensions))
    return [plain, *extended, *(_PRIORITY_TAG * count + plain for count in (1, 2, 3))]
