"""TCP and round trips between containers on two hosts, compared with manual VXLAN without Docker.

    python -m tests.bench.bench_overlay [--runs 11] [--seconds 1]

The baseline is the minimal kernel setup: a bridge, a VXLAN device with one remote, and a veth into a network
namespace, with the same MTU and on the same switch. It has no firewall rules or connection tracking. Many
short, alternating runs even out other load on the machine.
"""

from __future__ import annotations

import json
import re
import statistics
import time
from dataclasses import dataclass
from functools import partial
from typing import Final

from tests.bench.docker_hosts import Hosts, launch, on_new_hosts
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_stream_benchmark, spread
from tests.lab.hosts import LabHost

_RUNS: Final = 11
_SECONDS: Final = 1
_TCP_TARGET: Final = 0.95
#: 200 pings in total, in small alternating groups.
_PING_GROUPS: Final = 10
_PINGS: Final = 20
_PORT: Final = 5999
#: Numbers of the additional hosts without Docker.
_PLAIN: Final = (8, 9)


@dataclass(frozen=True, slots=True)
class Path:
    """A container on each host: their PIDs on those hosts, and the address of the second."""

    hosts: Hosts
    pids: tuple[str, str]
    target: str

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


def collect(hosts: Hosts, runs: int = _RUNS, seconds: int = _SECONDS) -> list[Row]:
    """Measure throughput and round-trip time of both networks."""
    launch(hosts)
    plain = hosts[0].neighbor(_PLAIN[0]), hosts[0].neighbor(_PLAIN[1])
    try:
        ours = path_in(hosts, "weave")
        by_hand = manual_vxlan_path(plain, mtu=hosts[0].run("cat /sys/class/net/weave/mtu"))
        for host in hosts:
            wait_for_weave_rules(host)
        for path in (ours, by_hand):
            path.gigabits(1)  # warm up neighbour tables, forwarding entries and caches
        rates = alternate(
            runs, ours=partial(ours.gigabits, seconds), by_hand=partial(by_hand.gigabits, seconds)
        )
        round_trip_times = alternate_pings(ours, by_hand)
    finally:
        for host in plain:
            host.power_off()
    tcp = paired_ratio(rates["ours"], rates["by_hand"])
    trip = statistics.median(round_trip_times[0]) / statistics.median(round_trip_times[1])
    return [
        Row(
            measure="TCP, container to container, two hosts",
            value=spread(rates["ours"], "Gbit/s", 2),
            baseline=f"manual VXLAN {spread(rates['by_hand'], 'Gbit/s', 2)}",
            compared=f"{tcp:.3f} x baseline",
            target=f">= {_TCP_TARGET}",
            is_met=tcp >= _TCP_TARGET,
        ),
        Row(
            measure=f"round trip, {len(round_trip_times[0])} pings",
            value=_quartiles(round_trip_times[0]),
            baseline=f"manual VXLAN {_quartiles(round_trip_times[1])}",
            compared=f"{trip:.3f} x baseline",
        ),
    ]


def alternate_pings(one: Path, other: Path) -> tuple[list[float], list[float]]:
    """Return the round-trip times of both paths in ms. Raises BenchError if a path gets no replies."""
    round_trip_times: tuple[list[float], list[float]] = ([], [])
    for _ in range(_PING_GROUPS):
        round_trip_times[0].extend(one.round_trips())
        round_trip_times[1].extend(other.round_trips())
    if not round_trip_times[0] or not round_trip_times[1]:
        raise BenchError("no ping replies")
    return round_trip_times


def _quartiles(milliseconds: list[float]) -> str:
    """Format the median and quartiles; the extremes of single pings are outliers."""
    low, middle, high = statistics.quantiles(milliseconds, n=4)
    return f"{middle:.3f} (quartiles: {low:.3f}-{high:.3f}) ms"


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


if __name__ == "__main__":
    run_stream_benchmark(
        lambda runs, seconds: on_new_hosts(partial(collect, runs=runs, seconds=seconds)),
        description=__doc__,
        runs=_RUNS,
    )
