"""Test containers: namespaces on a router's bridge, with an address from its allocator."""

from __future__ import annotations

import ctypes
import fcntl
import hashlib
import os
import socket
import struct
import threading
import time
from collections.abc import Callable
from typing import Final

from tests.interop.peers import Peer
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.programs import eventually
from weave_cli.host.devices.veth import create_endpoint_veth

_SIOCETHTOOL: Final = 0x8946
_ETHTOOL_SET_TX_CHECKSUM: Final = 0x17
_IP_MTU_DISCOVER: Final = 10
_NEVER_DF: Final = 0
_ALWAYS_DF: Final = 2
#: IPv4 and UDP header sizes.
_HEADERS: Final = 28
_IP_MTU: Final = 14
_WAIT_S: Final = 20


class Container:
    """A namespace attached to the bridge of a peer; `ident` is its container id for the API."""

    def __init__(self, peer: Peer, ident: str, *, has_offloads: bool = False) -> None:
        """Go routers do not support offloads, so set `has_offloads` only in meshes without them."""
        self.peer = peer
        self.ident = ident
        self.cidr = peer.allocate(ident)
        self.address = self.cidr.partition("/")[0]
        underlay = peer.host.underlay
        self.namespace = underlay.namespace(f"{peer.nickname}{ident}")
        host_end, guest_end = f"vethwl{ident}", f"vethwg{ident}"
        call_in(peer.host.namespace, lambda: create_endpoint_veth(host_end, guest_end))
        peer.host.run(f"ip link set {guest_end} netns {self.namespace} name eth0")
        if not has_offloads:
            self.call(lambda: _compute_checksums("eth0"))
        underlay.run_in(self.namespace, f"ip addr add {self.cidr} dev eth0")
        underlay.run_in(self.namespace, "ip link set eth0 up")

    def call(self, function: Callable[[], object]) -> None:
        """Call a function in the container's namespace."""
        call_in(self.namespace, function)

    def device_mtu(self) -> int:
        """Return the MTU of the container's interface."""
        return int(self.peer.host.underlay.run_in(self.namespace, "cat /sys/class/net/eth0/mtu"))

    def checksum_errors(self) -> int:
        """Count the packets that the container dropped for a bad TCP, UDP or ICMP checksum."""
        table = self.peer.host.underlay.run_in(self.namespace, "cat /proc/net/snmp").splitlines()
        total = 0
        for names, values in zip(table[::2], table[1::2], strict=True):
            counters = dict(zip(names.split()[1:], values.split()[1:], strict=True))
            total += int(counters.get("InCsumErrors", 0))
        return total


def _compute_checksums(device: str) -> None:
    """Let the kernel finish checksums before frames leave the device, as the Go router's attach does."""
    value = ctypes.create_string_buffer(struct.pack("II", _ETHTOOL_SET_TX_CHECKSUM, 0))
    request = struct.pack("16sP", device.encode(), ctypes.addressof(value))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, _SIOCETHTOOL, request)


def send_datagram(sender: Container, receiver: Container, size: int) -> bool:
    """Send `size` bytes by UDP, fragmented if necessary. Returns whether they arrived intact."""
    inbox = call_in(receiver.namespace, lambda: _udp_inbox(receiver.address))
    content = os.urandom(size)

    def send() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as outbox:
            outbox.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _NEVER_DF)
            outbox.sendto(content, (receiver.address, inbox.getsockname()[1]))

    with inbox:
        try:
            call_in(sender.namespace, send)
            return inbox.recv(65536) == content
        except OSError:  # not reachable yet, or timed out
            return False


def find_path_mtu(sender: Container, receiver: Container) -> int:
    """Return the path MTU that the sender's kernel discovers, by sending shrinking datagrams with DF set.

    The first datagram that arrives has the size of the path MTU; larger ones cause ICMP errors.
    """
    inbox = call_in(receiver.namespace, lambda: _udp_inbox(receiver.address))

    def send() -> int:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as outbox:
            outbox.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _ALWAYS_DF)
            outbox.connect((receiver.address, inbox.getsockname()[1]))
            deadline = time.monotonic() + _WAIT_S
            while True:
                mtu = outbox.getsockopt(socket.IPPROTO_IP, _IP_MTU)
                size = min(mtu - _HEADERS, 65507)
                try:
                    outbox.send(bytes(size))
                    if len(inbox.recv(65536)) == size:
                        return mtu
                except OSError:  # too large, or timed out; the next round reads the MTU again
                    assert time.monotonic() < deadline, f"datagrams of {size} bytes are silently dropped"

    with inbox:
        return call_in(sender.namespace, send)


def wait_until_reachable(sender: Container, receiver: Container, timeout_s: float = 30) -> None:
    """Wait until small datagrams pass."""
    eventually(
        lambda: send_datagram(sender, receiver, 100),
        lambda: f"{sender.namespace} {sender.address} does not reach {receiver.namespace} {receiver.address}",
        timeout_s,
    )


def _udp_inbox(address: str) -> socket.socket:
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sock.settimeout(1)
    sock.bind((address, 0))
    return sock


def exchange_by_tcp(one: Container, other: Container, size: int) -> None:
    """Send `size` bytes in both directions at once over one connection, and verify them."""
    listener = call_in(other.namespace, lambda: _listener(other.address))
    endpoint = listener.getsockname()

    def dial() -> socket.socket:
        return socket.create_connection(endpoint, _WAIT_S)

    with listener, call_in(one.namespace, dial) as ours:
        theirs, _ = listener.accept()
        theirs.settimeout(_WAIT_S)
        with theirs:
            contents = os.urandom(size), os.urandom(size)
            digests = [hashlib.sha256(content).digest() for content in contents]
            received: list[bytes] = [b"", b""]

            def read(index: int, source: socket.socket) -> None:
                digest, left = hashlib.sha256(), size
                while left and (piece := source.recv(min(left, 65536))):
                    digest.update(piece)
                    left -= len(piece)
                received[index] = digest.digest()

            work = [
                threading.Thread(target=ours.sendall, args=(contents[0],)),
                threading.Thread(target=theirs.sendall, args=(contents[1],)),
                threading.Thread(target=read, args=(0, theirs)),
                threading.Thread(target=read, args=(1, ours)),
            ]
            for thread in work:
                thread.start()
            for thread in work:
                thread.join()
            assert received == digests, f"{one.address} and {other.address} received corrupted data"


def _listener(address: str) -> socket.socket:
    sock = socket.socket()
    sock.settimeout(_WAIT_S)
    sock.bind((address, 0))
    sock.listen(8)
    return sock
