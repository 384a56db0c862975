"""Blocking probes from inside a container's network namespace."""

from __future__ import annotations

import os
import select
import socket
import struct
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import TEST_GROUP, TEST_PING_BACK, TEST_PORT
from weave_cli.cli.doctor.connectivity.results import Probe, ProbeResult
from weave_cli.host.devices.arp import is_neighbour_known
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.ip_sockets import (
    PMTUDISC_DO,
    family_of,
    make_socket_address,
    read_path_mtu,
    set_fragmentation,
)
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import kernel_errors
from weave_cli.host.netlink.netns import call_in_namespace, read_interfaces
from weave_cli.host.netlink.route_mtu import IP_AND_UDP_HEADERS
from weave_cli.net.addresses import format_address, is_ipv6
from weave_cli.net.overlays import IPV6_OVERHEAD
from weave_cli.net.packets import internet_checksum
from weave_cli.router_api.dns_client import InvalidResponseError, encode_query, parse_addresses

_ATTEMPTS: Final = 3
_TIMEOUT_S: Final = 0.8
_DNS_TIMEOUT_S: Final = 4.0
#: Together, the pings last until the flow takes the shortcut around the bridge.
_PINGS: Final = 20
_PING_INTERVAL_S: Final = 0.075
_MAX_LOST_PINGS: Final = 5


class Prober:
    """Sends probes from the container of process `pid`, which has the address `own`."""

    def __init__(self, pid: int, own: str) -> None:
        self._pid = pid
        self._own = own
        self._is_ipv6 = is_ipv6(own)

    def ping(self, address: str) -> ProbeResult:
        """Probe the address with an ICMP echo request."""
        number = os.getpid() & 0xFFFF
        protocol = socket.IPPROTO_ICMPV6 if self._is_ipv6 else socket.IPPROTO_ICMP
        request, reply = (b"\x80\x00", b"\x81") if self._is_ipv6 else (b"\x08\x00", b"\x00")
        with self._socket(socket.SOCK_RAW, protocol) as sock:

            def send(payload: bytes) -> None:
                body = struct.pack(">HH", number, 1) + payload
                checksum = internet_checksum(request + body).to_bytes(2, "big")  # in IPv6 the kernel sets it
                sock.sendto(request + checksum + body, (address, 0))

            def is_reply(received: bytes, sender: str, payload: bytes) -> bool:
                message = received if self._is_ipv6 else received[(received[0] & 15) * 4 :]
                return sender == address and message[:1] == reply and message[8:] == payload

            return _run_probe("address", sock, send, is_reply)

    def ping_back(self, addresses: Sequence[str]) -> dict[str, ProbeResult]:
        """Have these responders ping the container repeatedly, and return the failures."""
        replies = Counter[str]()
        with self._socket(socket.SOCK_DGRAM) as sock:

            def receive(duration_s: float) -> None:
                deadline = read_steady() + duration_s
                while replies.total() < _PINGS * len(addresses) and _is_readable(sock, deadline):
                    replies[sock.recvfrom(2048)[1][0]] += 1

            for _ in range(_PINGS):
                for address in addresses:
                    with suppress(OSError):  # counts as a loss
                        sock.sendto(TEST_PING_BACK, (address, TEST_PORT))
                receive(_PING_INTERVAL_S)
            receive(_ATTEMPTS * _TIMEOUT_S)
        return {
            address: ProbeResult(probe="address", passed=False, detail=f"{lost} of {_PINGS} pings lost")
            for address in addresses
            if (lost := _PINGS - replies[address]) > _MAX_LOST_PINGS
        }

    def add_route(self, address: str) -> None:
        """Reach an address outside the container's subnet directly on its network. Raises HostError."""
        device = self._find_device()
        route = f"{address}/{128 if self._is_ipv6 else 32}"

        def add() -> None:
            index = socket.if_nametoindex(device)
            call_iproute(lambda netlink: netlink.route("replace", dst=route, oif=index))

        with kernel_errors(f"add a route to {address} in the test container"):
            call_in_namespace(self._pid, add)

    def read_mtu(self) -> int:
        device = self._find_device()
        return call_in_namespace(self._pid, lambda: read_mtu(device))

    def _find_device(self) -> str:
        return next(link.name for link in read_interfaces(self._pid) if link.is_guest)

    def udp(self, address: str) -> ProbeResult:
        """Probe the address with a small UDP datagram."""
        return self._send_datagrams("udp", address, size=0)

    def full_size(self, address: str, mtu: int) -> ProbeResult:
        """Probe the address with an unfragmented datagram of the MTU's size.

        The datagram is smaller if the kernel reports a lower path MTU. That can happen several times: for the
        path between the hosts, and for the other host's network.
        """
        size = mtu
        result = self._send_datagrams("mtu", address, size=size)
        while not result.passed and (path_mtu := self._find_path_mtu(address)) < size:
            size = path_mtu
            result = self._send_datagrams("mtu", address, size=size)
        if not result.passed or size == mtu:
            return result
        return replace(result, detail=f"{result.detail}, {size} bytes: the path MTU is lower than {mtu}")

    def _send_datagrams(self, probe: Probe, address: str, *, size: int) -> ProbeResult:
        padding = b"x" * (size - IP_AND_UDP_HEADERS - (IPV6_OVERHEAD if self._is_ipv6 else 0))
        with self._socket(socket.SOCK_DGRAM) as sock:
            set_fragmentation(sock, address, PMTUDISC_DO)
            return _run_probe(
                probe,
                sock,
                lambda payload: sock.sendto(payload + padding[len(payload) :], (address, TEST_PORT)),
                lambda received, sender, payload: sender == address and received.startswith(payload),
            )

    def _find_path_mtu(self, address: str) -> int:
        """Return the path MTU that the kernel has learned so far."""
        with self._socket(socket.SOCK_DGRAM) as sock:
            sock.connect((address, TEST_PORT))
            return read_path_mtu(sock)

    def tcp(self, address: str) -> ProbeResult:
        """Connect, send a line, and expect it back."""
        started = read_steady()
        with self._socket(socket.SOCK_STREAM) as sock:
            sock.settimeout(_ATTEMPTS * _TIMEOUT_S)
            try:
                sock.connect((address, TEST_PORT))
                line = os.urandom(8).hex().encode()
                sock.sendall(line)
                if sock.recv(100) != line:
                    return ProbeResult(probe="tcp", passed=False, detail="unexpected response")
            except OSError as error:
                return ProbeResult(probe="tcp", passed=False, detail=error.strerror or str(error))
        return _passed("tcp", started)

    def multicast(self, expected: Sequence[str]) -> dict[str, ProbeResult]:
        """Send a datagram to the group and collect the responses of the expected hosts."""
        started = read_steady()
        results = dict[str, ProbeResult]()
        with self._socket(socket.SOCK_DGRAM) as sock:
            group = self._prepare_multicast(sock)
            detail = "no response"
            for _ in range(_ATTEMPTS):
                try:
                    sock.sendto(b"who is there", group)
                except OSError as error:
                    detail = error.strerror or str(error)
                deadline = read_steady() + _TIMEOUT_S
                while not results.keys() >= set(expected) and _is_readable(sock, deadline):
                    sender = sock.recvfrom(2048)[1][0]
                    results.setdefault(sender, _passed("multicast", started))
        lost = ProbeResult(probe="multicast", passed=False, detail=detail)
        return {address: results.get(address, lost) for address in expected}

    def _prepare_multicast(self, sock: socket.socket) -> tuple[Any, ...]:
        """Set the socket up to send multicast on the weave network, and return the group's address."""
        if not self._is_ipv6:
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(self._own))
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 1)
            return format_address(TEST_GROUP), TEST_PORT
        sock.bind((self._own, 0))  # so that responses come from the addresses that we expect
        device = self._find_device()
        return call_in_namespace(self._pid, lambda: make_socket_address(f"ff02::1%{device}", TEST_PORT))

    def name(self, fqdn: str, address: str, server: str) -> ProbeResult:
        """Query the server, retrying while names from other hosts propagate. Raises InvalidNameError."""
        started = read_steady()
        ident = int.from_bytes(os.urandom(2), "big")
        question = encode_query(fqdn, ident, ipv6=self._is_ipv6)
        detail = f"{server} does not respond"
        with self._socket(socket.SOCK_DGRAM, towards=server) as sock:
            while read_steady() < started + _DNS_TIMEOUT_S:
                try:
                    sock.sendto(question, (server, 53))
                    if not _is_readable(sock, read_steady() + _TIMEOUT_S):
                        continue
                    addresses = parse_addresses(sock.recv(2048), ident)
                except OSError as error:
                    detail = error.strerror or str(error)
                except InvalidResponseError as error:
                    detail = f"invalid response from {server}: {error}"
                else:
                    if address in addresses:
                        return _passed("name", started)
                    detail = f"{server} does not know {fqdn}"
                time.sleep(0.1)
        return ProbeResult(probe="name", passed=False, detail=detail)

    def knows_mac(self, address: str) -> bool:
        return call_in_namespace(self._pid, lambda: is_neighbour_known(address))

    def _socket(self, kind: int, protocol: int = 0, *, towards: str = "") -> socket.socket:
        family = family_of(towards or self._own)
        return call_in_namespace(self._pid, lambda: socket.socket(family, kind, protocol))


def _run_probe(
    probe: Probe,
    sock: socket.socket,
    send: Callable[[bytes], object],
    is_reply: Callable[[bytes, str, bytes], bool],
) -> ProbeResult:
    detail = "no response"
    for _ in range(_ATTEMPTS):
        started = read_steady()
        payload = os.urandom(12)
        try:
            send(payload)
            deadline = started + _TIMEOUT_S
            while _is_readable(sock, deadline):
                received, (sender, *_) = sock.recvfrom(65_536)
                if is_reply(received, sender, payload):
                    return _passed(probe, started)
        except OSError as error:
            detail = error.strerror or str(error)
            time.sleep(0.1)
    return ProbeResult(probe=probe, passed=False, detail=detail)


def _passed(probe: Probe, started: float) -> ProbeResult:
    return ProbeResult(probe=probe, passed=True, detail=f"{(read_steady() - started) * 1000:.1f} ms")


def _is_readable(sock: socket.socket, deadline: float) -> bool:
    return bool(select.select([sock], [], [], max(0.0, deadline - read_steady()))[0])
