"""Network namespaces for tests: an underlay of hosts, their containers, and sockets in any of them."""

from __future__ import annotations

import ctypes
import itertools
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

_CLONE_NEWNET = 0x40000000
_ETH_P_ALL = 3
_numbers = itertools.count(1)


def process_prefix(pid: int) -> str:
    """The start of the names of all namespaces that this process creates."""
    return f"wk{pid}x"


def call_in(namespace: str, function: Callable[[], T]) -> T:
    """Call the function in a network namespace, given by name or path. Sockets created there stay there."""
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            libc = ctypes.CDLL(None, use_errno=True)
            with open(os.path.join("/run/netns", namespace)) as file:
                if libc.setns(file.fileno(), _CLONE_NEWNET) != 0:
                    raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")
            results.append(function())
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def udp_socket(namespace: str, address: str = "0.0.0.0", port: int = 0) -> socket.socket:
    """Return a bound UDP socket in the namespace, with broadcast enabled and a 5 s timeout."""

    def create() -> socket.socket:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sock.settimeout(5)
        sock.bind((address, port))
        return sock

    return call_in(namespace, create)


def packet_socket(namespace: str, device: str = "eth0", timeout: float = 5) -> socket.socket:
    """Return a socket that sends and receives whole frames on one device."""

    def create() -> socket.socket:
        # No protocol yet: with one, the socket would collect frames of all devices until it is bound.
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        sock.bind((device, _ETH_P_ALL))
        sock.settimeout(timeout)
        return sock

    return call_in(namespace, create)


class Underlay:
    """The namespaces of one test, removed by `close`: a central router with a link to each host."""

    def __init__(self) -> None:
        self._prefix = f"{process_prefix(os.getpid())}{next(_numbers)}"
        self._namespaces: list[str] = []
        self._host_namespaces: list[str] = []
        self._hosts = 0
        try:
            self.router = self.namespace("r")
            self.run_in(self.router, "sysctl -qw net.ipv4.ip_forward=1")
        except BaseException:
            self.close()
            raise

    def namespace(self, name: str) -> str:
        """Create a namespace with its loopback up."""
        full = f"{self._prefix}{name}"
        subprocess.run(["ip", "netns", "add", full], check=True)
        self._namespaces.append(full)
        self.run_in(full, "ip link set lo up")
        return full

    def run_in(self, namespace: str, command: str) -> str:
        """Run a command in the namespace and return its output. It must succeed."""
        program, *arguments = command.split()
        entry = (
            ["ip", "-netns", namespace] if program == "ip" else ["ip", "netns", "exec", namespace, program]
        )
        return subprocess.run([*entry, *arguments], check=True, capture_output=True, text=True).stdout

    def host(self) -> Host:
        """Create the next host, on 10.205.N.0/24. The host is .1 and the central router is .254."""
        self._hosts += 1
        number = self._hosts
        name = self.namespace(f"h{number}")
        self.run_in(name, f"ip link add eth0 type veth peer name h{number} netns {self.router}")
        self.run_in(name, f"ip addr add 10.205.{number}.1/24 dev eth0")
        self.run_in(name, "ip link set eth0 up")
        self.run_in(self.router, f"ip addr add 10.205.{number}.254/24 dev h{number}")
        self.run_in(self.router, f"ip link set h{number} up")
        self.run_in(name, f"ip route add default via 10.205.{number}.254")
        self._host_namespaces.append(name)
        return Host(self, name, number)

    def disable_gso(self) -> None:
        """Disable GSO on the existing hosts, so that veth carries single packets like a real link."""
        for name in self._host_namespaces:
            self.run_in(name, "ip link set eth0 gso_max_segs 1")

    def close(self) -> None:
        for name in self._namespaces:
            subprocess.run(["ip", "netns", "del", name], check=True)


class Host:
    """One host of the underlay."""

    def __init__(self, underlay: Underlay, namespace: str, number: int) -> None:
        self.underlay = underlay
        self.namespace = namespace
        self.number = number
        self.address = f"10.205.{number}.1"
        self.gateway = f"10.205.{number}.254"
        self._containers = 0

    def run(self, command: str) -> str:
        """Run a command on the host."""
        return self.underlay.run_in(self.namespace, command)

    def add_ipv6(self) -> str:
        """Add an IPv6 address to the host, and return it."""
        prefix, router = f"fd00:205:{self.number}:", self.underlay.router
        self.underlay.run_in(router, "sysctl -qw net.ipv6.conf.all.forwarding=1")
        self.underlay.run_in(router, f"ip addr add {prefix}:fe/64 dev h{self.number} nodad")
        self.run(f"ip addr add {prefix}:1/64 dev eth0 nodad")
        self.run(f"ip route add default via {prefix}:fe")
        return f"{prefix}:1"

    def narrow(self, mtu: int) -> None:
        """Lower the MTU of this host's link, without the other hosts knowing."""
        self.underlay.run_in(self.underlay.router, f"ip link set h{self.number} mtu {mtu}")
        self.run(f"ip link set eth0 mtu {mtu}")

    def block_udp(self, port: int) -> None:
        """Silently drop routed packets to this UDP port on this host."""
        self.underlay.run_in(self.underlay.router, f"iptables -w -A {self._block(port)}")

    def unblock_udp(self, port: int) -> None:
        """Undo `block_udp`."""
        self.underlay.run_in(self.underlay.router, f"iptables -w -D {self._block(port)}")

    def drop_large(self, size: int) -> None:
        """Silently drop UDP packets to this host that are larger than `size` bytes."""
        self.underlay.disable_gso()
        self.underlay.run_in(self.underlay.router, f"iptables -w -A {self._larger(size)}")

    def allow_large(self, size: int) -> None:
        """Undo `drop_large`."""
        self.underlay.run_in(self.underlay.router, f"iptables -w -D {self._larger(size)}")

    def drop_fragmentation_needed(self) -> None:
        """Drop ICMP "fragmentation needed" messages to this host."""
        self.run("iptables -w -A INPUT -p icmp --icmp-type fragmentation-needed -j DROP")

    def _larger(self, size: int) -> str:
        """Match all UDP, because later fragments have no port."""
        return f"FORWARD -o h{self.number} -p udp -m length ! --length 0:{size} -j DROP"

    def _block(self, port: int) -> str:
        return f"FORWARD -o h{self.number} -p udp --dport {port} -j DROP"

    def cut(self) -> None:
        """Silently drop all traffic to and from this host."""
        for side in ("-i", "-o"):
            self.underlay.run_in(
                self.underlay.router, f"iptables -w -I FORWARD {side} h{self.number} -j DROP"
            )

    def heal(self) -> None:
        """Undo `cut`."""
        for side in ("-i", "-o"):
            self.underlay.run_in(
                self.underlay.router, f"iptables -w -D FORWARD {side} h{self.number} -j DROP"
            )

    def cut_from(self, other: Host) -> None:
        """Silently drop all traffic between the two hosts."""
        self._drop_between("-I", other)

    def heal_from(self, other: Host) -> None:
        """Undo `cut_from`."""
        self._drop_between("-D", other)

    def _drop_between(self, verb: str, other: Host) -> None:
        for source, target in ((self, other), (other, self)):
            rule = f"FORWARD -i h{source.number} -o h{target.number} -j DROP"
            self.underlay.run_in(self.underlay.router, f"iptables -w {verb} {rule}")

    def container(self, bridge: str = "weave") -> str:
        """Create a namespace on the bridge, with the address 10.32.HOST.NUMBER/16 on `eth0`."""
        from weave_cli.host.devices.veth import create_endpoint_veth

        self._containers += 1
        number = self._containers
        name = self.underlay.namespace(f"h{self.number}c{number}")
        ends = f"vethwl{number}", f"vethwg{number}"
        call_in(self.namespace, lambda: create_endpoint_veth(*ends, bridge=bridge))
        self.run(f"ip link set vethwg{number} netns {name} name eth0")
        self.underlay.run_in(name, f"ip addr add 10.32.{self.number}.{number}/16 dev eth0")
        self.underlay.run_in(name, "ip link set eth0 up")
        # The kernel enables the port from a work queue. Until then, the bridge drops its frames.
        deadline = time.monotonic() + 10
        while "state forwarding" not in (port := self.run(f"bridge link show dev vethwl{number}")):
            assert time.monotonic() < deadline, port
            time.sleep(0.01)
        return name
