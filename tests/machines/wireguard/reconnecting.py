"""Hosts get other addresses, lose power, reboot and are cut off, while the others stay connected."""

from __future__ import annotations

import signal
import socket
import subprocess
import sys
import time
from functools import partial

from tests.kernel.harness.namespaces import udp_socket
from tests.machines.wireguard.hosts import (
    ENTER,
    Capture,
    EchoSession,
    Host,
    run,
    three_hosts,
    undisturbed,
    wait,
)

#: Sends ten datagrams per second and ignores errors.
_SEND = """
import contextlib, socket, sys, time
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
    while True:
        with contextlib.suppress(OSError):
            sender.sendto(b"datagram", (sys.argv[1], 5001))
        time.sleep(0.1)
"""


class Stream:
    """A UDP stream between two containers, with a static neighbour entry so that it needs no ARP."""

    def __init__(self, near: Host, far: Host) -> None:
        target = f"10.32.0.{far.number}"
        mac = run(f"ip netns exec {far.container} cat /sys/class/net/eth0/address").strip()
        run(f"ip -n {near.container} neighbour replace {target} lladdr {mac} dev eth0 nud permanent")
        self._what = f"from {near.container} to {far.container}"
        self._receiver = udp_socket(far.container, port=5001)
        self._sender = subprocess.Popen([*ENTER, near.container, sys.executable, "-c", _SEND, target])

    def wait_until_it_arrives(self) -> None:
        wait(self._arrives, f"datagrams arrive {self._what}")

    def wait_until_it_is_cut_off(self, seconds: float) -> None:
        """Wait until no datagrams arrive, although the sender continues."""
        wait(lambda: not self._arrives(), f"no datagrams arrive {self._what}", seconds)

    def end(self) -> None:
        self._sender.kill()
        self._receiver.close()

    def _arrives(self) -> bool:
        """Return whether a new datagram arrives within three seconds."""
        self._receiver.settimeout(0)
        try:
            while True:
                self._receiver.recv(100)
        except BlockingIOError:
            self._receiver.settimeout(3)
        try:
            return bool(self._receiver.recv(100))
        except TimeoutError:
            return False


def join(one: Host, two: Host, three: Host) -> None:
    one.start()
    two.start(one)
    three.start(one, two)
    one.wait_for("wireguard", two, three)
    two.wait_for("wireguard", one, three)
    for host in (one, two, three):
        host.add_container()


def follow_host(one: Host, two: Host, three: Host) -> None:
    """Change the address of host2."""
    with undisturbed(one, three):
        run(f"ip -n host2 address delete {two.address}/24 dev eth0")
        two.address = "10.9.0.22"
        run(f"ip -n host2 address add {two.address}/24 dev eth0")
        one.wait_for("wireguard", two, seconds=120)
        three.wait_for("wireguard", two, seconds=120)
        two.wait_for("wireguard", one, three)


def follow_gateway(one: Host, two: Host, three: Host) -> None:
    """Restart the NAT gateway of host3 with different ports, then change its address."""
    with undisturbed(one, two):
        capture = Capture()
        ports = "-p udp -j MASQUERADE --to-ports 20000-20999"
        run(f"ip netns exec nat iptables -t nat -I POSTROUTING -o eth0 {ports}")
        run("ip -n nat link set eth0 down; ip -n nat link set eth0 up")
        wait(lambda: one.reaches(three) and two.reaches(three), "host3 is reached at other ports", 60)
        one.wait_for("wireguard", three, seconds=120)
        two.wait_for("wireguard", three, seconds=120)
        sources = {packet[34:36] for packet in capture.end() if packet[36:38] == (6784).to_bytes(2, "big")}
        assert any(20000 <= int.from_bytes(source, "big") < 21000 for source in sources), sources

        run(f"ip -n nat address delete {three.address}/24 dev eth0")
        three.address = "10.9.0.253"
        run(f"ip -n nat address add {three.address}/24 dev eth0")
        one.wait_for("wireguard", three, seconds=120)
        two.wait_for("wireguard", three, seconds=120)
        three.wait_for("wireguard", one, two)


def restart_killed_router(one: Host, two: Host, three: Host) -> None:
    """Kill and restart the router of host2; the kernel keeps forwarding with the existing devices."""
    with undisturbed(one, three):
        two.stop(signal.SIGKILL)
        two.start()
        two.wait_for("wireguard", one, three)


def lose_power(one: Host, two: Host, three: Host) -> None:
    """Cut the power of host2; it comes back with a new key."""
    with undisturbed(one, three):
        two.unplug()
        time.sleep(5)
        return_with_container(two, one, three)


def reboot(one: Host, two: Host, three: Host) -> None:
    """Reboot host3 cleanly."""
    with undisturbed(one, two):
        three.stop()
        three.unplug()
        return_with_container(three, one, two)


def return_with_container(host: Host, *others: Host) -> None:
    host.plug_in()
    host.start()
    host.wait_for("wireguard", *others)
    host.add_container()
    for other in others:
        wait(partial(other.reaches, host), f"{other.container} reaches {host.container}", 30)


def cut_off(one: Host, two: Host, three: Host) -> None:
    """Check that traffic from host2 is rejected once it has another password or was removed.

    Otherwise it may use the tunnel for a minute after its router stops.
    """
    stream = Stream(two, one)
    with undisturbed(one, three):
        stream.wait_until_it_arrives()
        two.start(password="battery staple")
        stream.wait_until_it_is_cut_off(45)

        two.start()
        two.wait_for("wireguard", one, three)
        stream.wait_until_it_arrives()
        two.stop()
        stream.wait_until_it_arrives()
        one.request("forget", "--data", f"peer={two.address}")
        stream.wait_until_it_is_cut_off(10)
        capture = Capture()
        stream.wait_until_it_is_cut_off(10)
        source = socket.inet_aton(two.address)
        assert any(packet[26:30] == source for packet in capture.end()), "host2 sends nothing"
    stream.end()


if __name__ == "__main__":
    with three_hosts() as hosts:
        one, two, three = hosts
        join(*hosts)
        to_second, to_third = EchoSession(one, two), EchoSession(one, three)
        follow_host(*hosts)
        follow_gateway(*hosts)
        restart_killed_router(*hosts)
        to_second.end()
        lose_power(*hosts)
        to_third.end()
        reboot(*hosts)
        cut_off(*hosts)
