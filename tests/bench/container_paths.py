"""Paths between containers on two lab hosts: on a Docker network, or on VXLAN that is set up by hand."""

from __future__ import annotations

import json
import re
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Final

from tests.bench.docker_hosts import Hosts
from tests.bench.measure import BenchError
from tests.bench.path_cost import Connection
from tests.lab.harness.hosts import LabHost

#: 200 pings in total, in small alternating groups.
_PING_GROUPS: Final = 10
_PINGS: Final = 20
_PORT: Final = 5999


@dataclass(frozen=True, slots=True)
class Path:
    """A container on each host: their PIDs on those hosts, and the address of the second."""

    hosts: Hosts
    pids: tuple[str, str]
    target: str

    def connect(self, stack: ExitStack) -> Connection:
        near, far = (
            str(host.outside(f"/proc/{pid}/ns/net")) for host, pid in zip(self.hosts, self.pids, strict=True)
        )
        return Connection(near, far, self.target, stack)

    def gigabits(self, seconds: int) -> float:
        """Return the throughput of one TCP stream in Gbit/s, measured at the receiver."""
        one, other = self.hosts
        other.run(f"nsenter -t {self.pids[1]} -n iperf3 -s -1 -D -p {_PORT}")
        _wait_for_listener(other, self.pids[1])
        output = one.run(f"nsenter -t {self.pids[0]} -n iperf3 -J -c {self.target} -p {_PORT} -t {seconds}")
        rate: float = json.loads(output)["end"]["sum_received"]["bits_per_second"]
        return rate / 1e9

    def round_trips(self) -> list[float]:
        """Return the round-trip times of a few pings, in milliseconds."""
        enter = f"nsenter -t {self.pids[0]} -n"
        output = self.hosts[0].run(f"{enter} busybox ping -c {_PINGS} -i 0.01 {self.target}")
        return [float(value) for value in re.findall(r"time=([\d.]+) ms", output)]


def alternate_pings(one: Path, other: Path) -> tuple[list[float], list[float]]:
    """Return the round-trip times of both paths in ms. Raises BenchError if a path gets no replies."""
    round_trip_times: tuple[list[float], list[float]] = ([], [])
    for _ in range(_PING_GROUPS):
        round_trip_times[0].extend(one.round_trips())
        round_trip_times[1].extend(other.round_trips())
    if not round_trip_times[0] or not round_trip_times[1]:
        raise BenchError("no ping replies")
    return round_trip_times


def path_in(hosts: Hosts, network: str) -> Path:
    """Start a container on each host in a Docker network."""
    pids = [_start_container(host, f"bench-{network}", network) for host in hosts]
    template = f'{{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    address = hosts[1].run(f"docker inspect --format '{template}' bench-{network}")
    return Path(hosts, (pids[0], pids[1]), address)


def manual_vxlan_path(hosts: Hosts, mtu: str, pids: tuple[str, str] | None = None) -> Path:
    """Connect the namespaces of these processes, or new ones, with a bridge and a VXLAN device."""
    one, other = hosts
    first, second = pids or [host.run("unshare --net sleep 1d & echo $!") for host in hosts]
    _connect_manually(one, other, first, mtu)
    _connect_manually(other, one, second, mtu)
    return Path(hosts, (first, second), _manual_address(other))


def _start_container(host: LabHost, name: str, network: str) -> str:
    """Start a sleeping container and return its PID on the host."""
    host.run(f"docker run -d --init --name {name} --net={network} busybox sleep 1d")
    return host.run(f"docker inspect --format '{{{{.State.Pid}}}}' {name}")


def _connect_manually(host: LabHost, other: LabHost, pid: str, mtu: str) -> None:
    for command in (
        "ip link add bridge0 type bridge",
        f"ip link add vxlan0 type vxlan id 4242 dstport 4790 remote {other.ip}",
        "ip link add port0 type veth peer name end0",
        *(f"ip link set {device} mtu {mtu}" for device in ("vxlan0", "port0", "end0")),
        *(f"ip link set {device} master bridge0 up" for device in ("vxlan0", "port0")),
        f"ip link set bridge0 mtu {mtu} up",
        f"ip link set end0 netns {pid}",
        f"nsenter -t {pid} -n ip address add {_manual_address(host)}/24 dev end0",
        f"nsenter -t {pid} -n ip link set end0 up",
    ):
        host.run(command)


def wait_for_weave_rules(host: LabHost) -> None:
    """Wait until our rules precede those of Docker's new networks. The router checks this every 20 s."""
    deadline = time.monotonic() + 60
    while not host.run("iptables -S FORWARD 1").endswith("-j WEAVE-FORWARD"):
        if time.monotonic() > deadline:
            raise BenchError(f"the router does not put its rules first on {host.name}")
        time.sleep(0.5)


def _manual_address(host: LabHost) -> str:
    return f"10.99.0.{host.number}"


def _wait_for_listener(host: LabHost, pid: str) -> None:
    deadline = time.monotonic() + 10
    while not host.run(f"nsenter -t {pid} -n ss -Hltn sport = :{_PORT}"):
        if time.monotonic() > deadline:
            raise BenchError(f"iperf3 does not listen on {host.name}")
        time.sleep(0.05)
