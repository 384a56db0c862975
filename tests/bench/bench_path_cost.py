"""CPU cost of the path between containers of two hosts, as a multiple of VXLAN set up by hand.

    python -m tests.bench.bench_path_cost

The first baseline connects the same two containers on the same Docker hosts; the second connects namespaces
on hosts without Docker. One pinned thread holds both ends of each TCP connection. Between namespaces the
kernel delivers a packet inside the send call, so elapsed time is the CPU cost of the whole path. The paths
take turns every few milliseconds, which exposes all of them to the same noise.
"""

from __future__ import annotations

import os
import socket
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.bench.bench_overlay import Path, manual_vxlan_path, path_in, wait_for_weave_rules
from tests.bench.docker_hosts import Hosts, launch, on_new_hosts
from tests.bench.measure import Row, alternate, paired_ratio, run_benchmark
from tests.kernel.namespaces import call_in

_SLICES: Final = 300
_BLOCK: Final = bytes(65536)


class Connection:
    """Both ends of a TCP connection over a path. Measurements return microseconds for each operation."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self._near, far = (
            str(host.outside(f"/proc/{pid}/ns/net")) for host, pid in zip(path.hosts, path.pids, strict=True)
        )
        self._listener = stack.enter_context(call_in(far, lambda: socket.create_server((path.target, 0))))
        self._target = self._listener.getsockname()
        self._client = stack.enter_context(
            call_in(self._near, lambda: socket.create_connection(self._target))
        )
        self._server = stack.enter_context(self._listener.accept()[0])
        self._buffer = bytearray(1 << 20)
        for end in (self._client, self._server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def time_round_trip(self) -> float:
        return _time(self._round_trip, 100)

    def time_block(self) -> float:
        return _time(self._send_block, 30)

    def time_connect(self) -> float:
        return call_in(self._near, lambda: _time(self._connect, 10))

    def _round_trip(self) -> None:
        for sender, receiver in ((self._client, self._server), (self._server, self._client)):
            sender.send(b"x")
            receiver.recv(1)

    def _send_block(self) -> None:
        remaining = len(_BLOCK)
        while remaining:
            in_flight = self._client.send(_BLOCK[:remaining], socket.MSG_DONTWAIT)
            remaining -= in_flight
            while in_flight:
                in_flight -= self._server.recv_into(self._buffer)

    def _connect(self) -> None:
        with socket.socket() as client:
            client.connect(self._target)
            self._listener.accept()[0].close()


_MEASURES: Final = {
    "round trip": Connection.time_round_trip,
    "64 kB": Connection.time_block,
    "new connection": Connection.time_connect,
}


def collect(hosts: Hosts) -> list[Row]:
    launch(hosts)
    plain = hosts[0].neighbor(8), hosts[0].neighbor(9)
    with ExitStack() as stack:
        for host in plain:
            stack.callback(host.power_off)
            host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=0")
        mtu = hosts[0].run("cat /sys/class/net/weave/mtu")
        ours = path_in(hosts, "weave")
        for host in hosts:
            wait_for_weave_rules(host)
        weave = Connection(ours, stack)
        for host in hosts:
            # The baseline must not pay for our rules, and a running router would put them first again.
            host.run("docker pause weave && iptables -I FORWARD -i bridge0 -o bridge0 -j ACCEPT")
            host.run("iptables -I INPUT -p udp --dport 4790 -j ACCEPT")
            stack.callback(host.run, "docker unpause weave")
        same_hosts = Connection(manual_vxlan_path(hosts, mtu, ours.pids), stack)
        no_docker = Connection(manual_vxlan_path(plain, mtu), stack)
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
        return list(_compare(hosts, weave=weave, same_hosts=same_hosts, no_docker=no_docker))


def _compare(hosts: Hosts, **connections: Connection) -> Iterator[Row]:
    for enabled, label in ((1, "with br_netfilter"), (0, "without br_netfilter")):
        for host in hosts:
            host.run(f"sysctl -qw net.bridge.bridge-nf-call-iptables={enabled}")
        for name, measure in _MEASURES.items():
            costs = alternate(_SLICES, **{key: partial(measure, value) for key, value in connections.items()})
            for key, baseline in (("same_hosts", "same hosts"), ("no_docker", "hosts without Docker")):
                yield Row(
                    measure=f"{name}, {label}",
                    value=f"{statistics.median(costs['weave']):.1f} us",
                    baseline=f"manual VXLAN, {baseline}: {statistics.median(costs[key]):.1f} us",
                    compared=f"{paired_ratio(costs['weave'], costs[key]):.2f} x baseline",
                )


def _time(operation: Callable[[], None], count: int) -> float:
    start = time.perf_counter()
    for _ in range(count):
        operation()
    return (time.perf_counter() - start) / count * 1e6


if __name__ == "__main__":
    run_benchmark(partial(on_new_hosts, collect))
