"""The underlay: a bridge in a namespace of its own, one port per host, which can be unplugged or filtered."""

from __future__ import annotations

import itertools
import subprocess
from collections.abc import Callable, Collection, Iterator


class Switch:
    """For hosts 1..253 of `subnet` (its first three bytes); the default route ends at its own .254.

    Hosts have IPv4 only, until `set_families`.
    """

    def __init__(self, prefix: str, subnet: str, mtu: int = 1500) -> None:
        self.namespace = f"{prefix}-net"
        self.subnet = subnet
        self.mtu = mtu
        self._filtering = False
        self._families: dict[int, Collection[int]] = {}
        self._mtus: dict[int, int] = {}
        subprocess.run(["ip", "netns", "add", self.namespace], check=True)
        self._batch(
            "link set lo up",
            # Without an address of its own, a bridge takes the lowest of its ports, which come and go.
            f"link add br0 address {self.hardware_address(254)} mtu {mtu} type bridge forward_delay 0",
            "link set br0 up",
            f"addr add {subnet}.254/24 dev br0",
            f"addr add {self.address6(254)}/64 dev br0 nodad",
        )
        # The switch must not route packets that it is not allowed to bridge.
        self._run("sysctl", "-qw", "net.ipv4.ip_forward=0")
        # On by default in a new namespace, where it would add to the cost of every path in the benchmarks.
        self._run("sysctl", "-qwe", *(f"net.bridge.bridge-nf-call-ip{six}tables=0" for six in ("", "6")))
        # Each read of /proc/net/tcp scans the whole table, which is otherwise the machine's. Since Linux 6.1.
        self._run("sysctl", "-qwe", "net.ipv4.tcp_child_ehash_entries=4096")

    def create_namespace(self, name: str) -> None:
        """Create the network namespace of a host, with its own table of TCP connections."""
        subprocess.run(
            ["nsenter", f"--net=/run/netns/{self.namespace}", "ip", "netns", "add", name], check=True
        )

    def address(self, number: int) -> str:
        """The underlay address of host `number`."""
        return f"{self.subnet}.{number}"

    def address6(self, number: int) -> str:
        """The underlay address that host `number` has if it is given IPv6."""
        return f"fd00:db8:{self.subnet.rpartition('.')[2]}:1::{number}"

    def set_families(self, number: int, namespace: str, families: Collection[int]) -> None:
        """Give the host addresses of these IP versions only, now and at each boot."""
        before, self._families[number] = self._families.get(number, (4,)), families
        gone = (
            f"addr del {self._cidr(number, family)} dev eth0" for family in before if family not in families
        )
        routes = ("route del ::/0" for family in before if family == 6 and family not in families)
        _batch(namespace, *routes, *gone, *self._configure(number, {*families} - {*before}))

    def set_mtu(self, number: int, namespace: str, mtu: int) -> None:
        """Change the MTU at both ends of the host's link."""
        if self._mtus.get(number, self.mtu) != mtu:
            self._batch(f"link set h{number} mtu {mtu}")
            _batch(namespace, f"link set eth0 mtu {mtu}")
            self._mtus[number] = mtu

    def _cidr(self, number: int, family: int) -> str:
        return f"{self.address(number)}/24" if family == 4 else f"{self.address6(number)}/64"

    def _configure(self, number: int, families: Collection[int]) -> Iterator[str]:
        for family in families:
            yield f"addr add {self._cidr(number, family)} dev eth0" + " nodad" * (family == 6)
            yield f"route add default via {self.address(254) if family == 4 else self.address6(254)}"

    def attach(self, number: int, namespace: str) -> None:
        """Give the host's namespace an `eth0` with its address and a default route."""
        card = f"eth0 address {self.hardware_address(number)} mtu {self.mtu} netns {namespace}"
        self._batch(
            f"link add h{number} mtu {self.mtu} type veth peer name {card}",
            f"link set h{number} master br0 up",
        )
        _batch(
            namespace,
            "link set lo up",
            "link set eth0 up",
            *self._configure(number, self._families.get(number, (4,))),
        )

    def attach_tap(self, number: int) -> str:
        """Make a port for the virtual machine `number`; the name of its TAP device in our namespace."""
        card = f"h{number}"
        self._batch(f"tuntap add dev {card} mode tap", f"link set {card} mtu {self.mtu} master br0 up")
        return card

    def hardware_address(self, number: int) -> str:
        """Constant across reboots; otherwise other hosts use stale ARP entries for 8 s."""
        return f"02:4c:41:42:00:{number:02x}"

    def detach(self, number: int) -> None:
        """Remove the host's port, if it is there."""
        subprocess.run(
            ["ip", "-n", self.namespace, "link", "delete", f"h{number}"], check=False, capture_output=True
        )

    def cut(self, number: int) -> None:
        """Take the host's link down, including its carrier."""
        self._batch(f"link set h{number} down")

    def heal(self, number: int) -> None:
        """Bring the host's link back up."""
        self._batch(f"link set h{number} up")

    def partition(self, *groups: Collection[int]) -> None:
        """Let no packet pass between hosts of different groups; hosts in no group are left alone."""
        for left, right in itertools.combinations(groups, 2):
            for first, other in itertools.product(left, right):
                for family, address in self._list_used():
                    self._drop("-s", address(first), "-d", address(other), family=family)
                    self._drop("-s", address(other), "-d", address(first), family=family)

    def block_family(self, family: int) -> None:
        """Drop all packets of this IP version."""
        self._drop(family=family)

    def block_udp(self, port: int, *hosts: int) -> None:
        """Drop UDP packets to this port that one of the hosts sends or receives; no hosts named: all."""
        to_port = ("-p", "udp", "--dport", str(port))
        for family, address in self._list_used():
            if not hosts:
                self._drop(*to_port, family=family)
            for number in hosts:
                self._drop(*to_port, "-s", address(number), family=family)
                self._drop(*to_port, "-d", address(number), family=family)

    def _list_used(self) -> Iterator[tuple[int, Callable[[int], str]]]:
        yield 4, self.address
        if any(6 in families for families in self._families.values()):
            yield 6, self.address6

    def unblock(self) -> None:
        """Remove all partitions and blocks."""
        if self._filtering:
            for program in ("iptables", "ip6tables"):
                self._run(program, "-w", "-F", "FORWARD")
                self._run("sysctl", "-qw", f"net.bridge.bridge-nf-call-{program}=0")
            self._filtering = False

    def _drop(self, *match: str, family: int = 4) -> None:
        program = "iptables" if family == 4 else "ip6tables"
        # Off until needed, so that bridged packets bypass netfilter.
        self._run("sysctl", "-qw", f"net.bridge.bridge-nf-call-{program}=1")
        self._filtering = True
        self._run(program, "-w", "-A", "FORWARD", *match, "-j", "DROP")

    def _run(self, *command: str) -> None:
        subprocess.run(
            ["ip", "netns", "exec", self.namespace, *command], check=True, stdin=subprocess.DEVNULL
        )

    def _batch(self, *lines: str) -> None:
        _batch(self.namespace, *lines)


def _batch(namespace: str, *lines: str) -> None:
    subprocess.run(
        ["ip", "-n", namespace, "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True
    )
