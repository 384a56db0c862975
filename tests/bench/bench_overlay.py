"""TCP and round trips between containers of two hosts, beside VXLAN made by hand on two hosts without Docker.

    python -m tests.bench.bench_overlay [--runs 11] [--seconds 1]

The baseline is the least that the kernel asks for: a bridge, a VXLAN device with its one remote, and a veth
into a network namespace, with the same MTU, on the same switch. No firewall rule and no connection tracking
costs it anything. Runs are many and short and take turns, which evens out what else the machine does.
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
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_streams, spread
from tests.lab.hosts import LabHost

_RUNS: Final = 11
_SECONDS: Final = 1
_TCP_TARGET: Final = 0.95
#: 200 pings in all, in small groups that take turns.
_PING_GROUPS: Final = 10
_PINGS: Final = 20
_PORT: Final = 5999
#: Hosts without Docker, beside the lab's own.
_PLAIN: Final = (8, 9)


@dataclass(frozen=True, slots=True)
class Path:
    """One container on each host, by process id there, and the second one's address."""

    hosts: Hosts
    pids: tuple[str, str]
    target: str

    def gigabits(self, seconds: int) -> float:
        """What one TCP stream brings over, in Gbit/s at the receiver."""
        one, other = self.hosts
        other.run(f"nsenter -t {self.pids[1]} -n iperf3 -s -1 -D -p {_PORT}")
        _wait_for_listener(other, self.pids[1])
        said = one.run(f"nsenter -t {self.pids[0]} -n iperf3 -J -c {self.target} -p {_PORT} -t {seconds}")
        rate: float = json.loads(said)["end"]["sum_received"]["bits_per_second"]
        return rate / 1e9

    def round_trips(self) -> list[float]:
        """Milliseconds of a few pings."""
        enter = f"nsenter -t {self.pids[0]} -n"
        said = self.hosts[0].run(f"{enter} busybox ping -c {_PINGS} -i 0.01 {self.target}")
        return [float(found) for found in re.findall(r"time=([\d.]+) ms", said)]


def take(hosts: Hosts, runs: int = _RUNS, seconds: int = _SECONDS) -> list[Row]:
    """Throughput and round trip of both networks."""
    launch(hosts)
    plain = hosts[0].neighbor(_PLAIN[0]), hosts[0].neighbor(_PLAIN[1])
    try:
        ours = path_in(hosts, "weave")
        by_hand = path_by_hand(plain, mtu=hosts[0].run("cat /sys/class/net/weave/mtu"))
        for host in hosts:
            await_our_rules(host)
        for path in (ours, by_hand):
            path.gigabits(1)  # neighbours, forwarding entries and caches
        rates = alternate(
            runs, ours=partial(ours.gigabits, seconds), by_hand=partial(by_hand.gigabits, seconds)
        )
        trips = alternate_pings(ours, by_hand)
    finally:
        for host in plain:
            host.power_off()
    tcp = paired_ratio(rates["ours"], rates["by_hand"])
    trip = statistics.median(trips[0]) / statistics.median(trips[1])
    return [
        Row(
            measure="TCP, container to container, two hosts",
            value=spread(rates["ours"], "Gbit/s", 2),
            baseline=f"VXLAN by hand {spread(rates['by_hand'], 'Gbit/s', 2)}",
            compared=f"{tcp:.3f} of it",
            target=f">= {_TCP_TARGET}",
            is_met=tcp >= _TCP_TARGET,
        ),
        Row(
            measure=f"round trip, {len(trips[0])} pings",
            value=_quartiles(trips[0]),
            baseline=f"VXLAN by hand {_quartiles(trips[1])}",
            compared=f"{trip:.3f} of it",
        ),
    ]


def alternate_pings(one: Path, other: Path) -> tuple[list[float], list[float]]:
    """Round trips of both in milliseconds, the groups in turns; raises BenchError without an answer."""
    trips: tuple[list[float], list[float]] = ([], [])
    for _ in range(_PING_GROUPS):
        trips[0].extend(one.round_trips())
        trips[1].extend(other.round_trips())
    if not trips[0] or not trips[1]:
        raise BenchError("no ping was answered")
    return trips


def _quartiles(milliseconds: list[float]) -> str:
    """Single pings have outliers: the middle half says more than the extremes."""
    low, middle, high = statistics.quantiles(milliseconds, n=4)
    return f"{middle:.3f} (half: {low:.3f}-{high:.3f}) ms"


def path_in(hosts: Hosts, network: str) -> Path:
    """New containers in a network of Docker's."""
    pids = [_start_container(host, f"bench-{network}", network) for host in hosts]
    form = f'{{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    address = hosts[1].run(f"docker inspect --format '{form}' bench-{network}")
    return Path(hosts, (pids[0], pids[1]), address)


def path_by_hand(hosts: Hosts, mtu: str, pids: tuple[str, str] | None = None) -> Path:
    """A bridge and a VXLAN device between the namespaces of these processes, or between new ones."""
    one, other = hosts
    first, second = pids or [host.run("unshare --net sleep 1d & echo $!") for host in hosts]
    _connect_by_hand(one, other, first, mtu)
    _connect_by_hand(other, one, second, mtu)
    return Path(hosts, (first, second), _address_by_hand(other))


def _start_container(host: LabHost, name: str, network: str) -> str:
    """A container that sleeps; its process id on the host."""
    host.run(f"docker run -d --init --name {name} --net={network} busybox sleep 1d")
    return host.run(f"docker inspect --format '{{{{.State.Pid}}}}' {name}")


def _connect_by_hand(host: LabHost, other: LabHost, pid: str, mtu: str) -> None:
    for command in (
        "ip link add bridge0 type bridge",
        f"ip link add vxlan0 type vxlan id 4242 dstport 4790 remote {other.ip}",
        "ip link add port0 type veth peer name end0",
        *(f"ip link set {device} mtu {mtu}" for device in ("vxlan0", "port0", "end0")),
        *(f"ip link set {device} master bridge0 up" for device in ("vxlan0", "port0")),
        f"ip link set bridge0 mtu {mtu} up",
        f"ip link set end0 netns {pid}",
        f"nsenter -t {pid} -n ip address add {_address_by_hand(host)}/24 dev end0",
        f"nsenter -t {pid} -n ip link set end0 up",
    ):
        host.run(command)


def await_our_rules(host: LabHost) -> None:
    """Docker has put rules of its networks in front of ours; the router looks after that every 20 s."""
    deadline = time.monotonic() + 60
    while not host.run("iptables -S FORWARD 1").endswith("-j WEAVE-FORWARD"):
        if time.monotonic() > deadline:
            raise BenchError(f"the router does not put its rules first on {host.name}")
        time.sleep(0.5)


def _address_by_hand(host: LabHost) -> str:
    return f"10.99.0.{host.number}"


def _wait_for_listener(host: LabHost, pid: str) -> None:
    deadline = time.monotonic() + 10
    while not host.run(f"nsenter -t {pid} -n ss -Hltn sport = :{_PORT}"):
        if time.monotonic() > deadline:
            raise BenchError(f"iperf3 does not listen on {host.name}")
        time.sleep(0.05)


if __name__ == "__main__":
    run_streams(
        lambda runs, seconds: on_new_hosts(partial(take, runs=runs, seconds=seconds)),
        description=__doc__,
        runs=_RUNS,
    )
