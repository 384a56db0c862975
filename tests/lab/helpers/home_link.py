"""Puts a lab host at home: behind a NAT that accepts nothing, on a slow and unreliable link."""

from __future__ import annotations

import fcntl
import os
import random
import select
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from tests.kernel.harness.namespaces import call_in
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.switch import Switch

ROUND_TRIP_S: Final = 0.08
#: From linux/if_tun.h.
_TUNSETIFF: Final = 0x400454CA
_IFF_TAP_NO_PI: Final = 0x1002


class HomeLink:
    """The switch is the NAT. A thread delays home's frames between two TAP devices, in place of netem."""

    def __init__(self, switch: Switch) -> None:
        self.loss = 0.0
        """The share of frames that is dropped in each direction."""
        self._switch = switch
        self._public_number = 200
        self._stopping = threading.Event()

    @property
    def public(self) -> str:
        return self._switch.address(self._public_number)

    def lose(self, share: float, seconds: float) -> None:
        self.loss = share
        time.sleep(seconds)
        self.loss = 0.0

    def stall(self, seconds: float) -> None:
        self.lose(1.0, seconds)

    def change_address(self) -> None:
        """Take the next public address. A new conntrack zone makes all flows unknown."""
        self._public_number += 1
        self._run(
            f"ip address add {self.public}/32 dev br0 label br0:home",
            f"iptables -w -t nat -I POSTROUTING -j SNAT --to {self.public}",
            f"iptables -w -t raw -I PREROUTING -j CT --zone {self._public_number}",
        )

    @contextmanager
    def between(self, server: LabHost, home: LabHost) -> Iterator[HomeLink]:
        with ExitStack() as stack:
            self._add_nat(stack, server, home)
            self._add_delay(stack, home)
            yield self

    def _add_nat(self, stack: ExitStack, server: LabHost, home: LabHost) -> None:
        stack.callback(
            self._run,
            "sysctl -qw net.ipv4.ip_forward=0 net.ipv4.conf.{all,br0}.send_redirects=1",
            "ip -4 address flush dev br0 label br0:home",
            *(f"iptables -w -t {table} -F" for table in ("raw", "nat", "filter")),
        )
        self._run(
            "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,br0}.send_redirects=0",
            "iptables -w -A INPUT -j DROP",
            "iptables -w -A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
            f"iptables -w -A FORWARD -s {home.ip} -p tcp --syn -j ACCEPT",
            f"iptables -w -A FORWARD -s {home.ip} -p udp -j ACCEPT",
            "iptables -w -A FORWARD -j DROP",
        )
        self.change_address()
        for host, other in ((server, home), (home, server)):
            host.run(f"ip route add {other.ip} via {self._switch.address(254)}")
            stack.callback(host.run, f"ip route del {other.ip}")

    def _add_delay(self, stack: ExitStack, home: LabHost) -> None:
        taps = [self._open_tap(stack, name) for name in ("inside", "outside")]
        gateway = self._switch.address(254)
        gateway_mac = self._run("cat /sys/class/net/br0/address").strip()
        self._run(
            f"ip link set br0 address {gateway_mac}",  # otherwise it changes with the ports
            "ip link add lan up type bridge",
            f"ip link set h{home.number} master lan",
            "ip link set inside master lan up",
            "ip link set outside master br0 up",
        )
        stack.callback(self._run, "ip link del lan", f"ip link set h{home.number} master br0")
        # A real stall is beyond the gateway, so ARP keeps working.
        self._run(f"ip neigh replace {home.ip} lladdr {self._switch.hardware_address(home.number)} dev br0")
        stack.callback(self._run, f"ip neigh del {home.ip} dev br0")
        home.run(f"ip neigh replace {gateway} lladdr {gateway_mac} dev eth0")
        stack.callback(home.run, f"ip neigh del {gateway} dev eth0")
        thread = threading.Thread(target=self._carry, args=taps)
        thread.start()
        stack.callback(thread.join)
        stack.callback(self._stopping.set)

    def _open_tap(self, stack: ExitStack, name: str) -> int:
        tap = call_in(self._switch.namespace, lambda: os.open("/dev/net/tun", os.O_RDWR))
        stack.callback(os.close, tap)
        fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP_NO_PI))
        return tap

    def _carry(self, inside: int, outside: int) -> None:
        exits = {inside: outside, outside: inside}
        queue: deque[tuple[float, int, bytes]] = deque()
        while not self._stopping.is_set():
            wait_s = max(0, queue[0][0] - time.monotonic()) if queue else 0.5
            for tap in select.select(exits, [], [], wait_s)[0]:
                frame = os.read(tap, 65536)
                if random.random() >= self.loss:
                    queue.append((time.monotonic() + ROUND_TRIP_S / 2, exits[tap], frame))
            while queue and queue[0][0] <= time.monotonic():
                _, tap, frame = queue.popleft()
                os.write(tap, frame)

    def _run(self, *commands: str) -> str:
        enter = ("ip", "netns", "exec", self._switch.namespace)
        return subprocess.check_output([*enter, "bash", "-c", " && ".join(commands)], text=True)
