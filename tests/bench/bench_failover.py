"""How long traffic between two containers stops when UDP port 6784 is blocked, and what the checks cost.

    python -m tests.bench.bench_failover [--runs N] [--rest SECONDS] [--slow-pace] [ROUTERS ...]

Routers are processes in network namespaces. The two measured ones are connected to all others, so they have
the neighbours and the heartbeat interval of a full mesh. The others are not connected to each other.
`--slow-pace` is a cheap substitute for many routers: it forces the heartbeat interval of the largest meshes.
"""

from __future__ import annotations

import argparse
import random
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from tests.bench.bench_mesh import cpu_seconds
from tests.bench.measure import BenchError, Row, run_benchmark, spread
from tests.bench.routers import Node, nodes
from tests.kernel import large_mesh_router
from tests.kernel.namespaces import call_in, udp_socket
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.router_api import endpoints

_TARGET_S: Final = 3.0
_SERVER: Final = ("10.32.0.2", 7)
_SEND_INTERVAL_S: Final = 0.02
#: Long enough for routers to stop polling, and to check all paths for the next broadcast.
_IDLE_S: Final = 11.0
#: Until the work that follows a start has ended.
_SETTLE_S: Final = 20.0
_DEADLINE_S: Final = 180.0


class _Case(NamedTuple):
    name: str
    #: The hosts that drop packets from the other one: 0 has the client, 1 the server.
    blocked: tuple[int, ...]
    is_idle: bool = False
    needs_arp: bool = False
    uses_tcp: bool = False


_CASES: Final = (
    _Case("both directions", (0, 1)),
    _Case("requests only", (1,)),
    _Case("replies only", (0,)),
    _Case("both directions, TCP", (0, 1), uses_tcp=True),
    _Case("while idle", (0, 1), is_idle=True),
    _Case("while idle, ARP first", (1,), is_idle=True, needs_arp=True),
)


class _SlowPaceNode(Node):
    def _program(self) -> list[str]:
        return [sys.executable, "-P", large_mesh_router.__file__, f"--state-dir={self.directory}"]


def measure(count: int, kind: type[Node], runs: int, rest_s: float) -> list[Row]:
    with nodes(count, kind) as routers, ExitStack() as stack:
        pair = routers[:2]
        for number, node in enumerate(routers):
            node.start_router("--no-discovery", *(other.address for other in pair[:number]))
            node.wait_until_ready()
        containers = [stack.enter_context(_container(node, number)) for number, node in enumerate(pair, 1)]
        settle = partial(_wait_for_vxlan, pair, count - 1)
        settle()
        time.sleep(_SETTLE_S)
        rows = [Row(measure=f"{count} hosts: CPU at rest", value=_cpu_share(pair, rest_s))]
        with _traffic(containers, uses_tcp=False):
            rows.append(Row(measure=f"{count} hosts: CPU, one busy path", value=_cpu_share(pair, rest_s)))
        for case in _CASES:
            outages = []
            for _ in range(runs):
                outages.append(_measure_outage(case, pair, containers))
                print(f"{count} hosts, {case.name}: {outages[-1]:.2f} s", file=sys.stderr)
                settle()
            label, is_met = f"{count} hosts: blocked {case.name}", max(outages) <= _TARGET_S
            rows.append(Row(measure=label, value=spread(outages, "s", 1), target="3 s", is_met=is_met))
        extra = sum(node.log.count("from vxlan to") for node in routers) - 2 * runs * len(_CASES)
        label = f"{count} hosts: false switches"
        return [*rows, Row(measure=label, value=str(extra), target="0", is_met=extra == 0)]


def _measure_outage(case: _Case, pair: Sequence[Node], containers: Sequence[str]) -> float:
    """Return the longest time without a reply."""
    with ExitStack() as stack:
        if case.is_idle:
            with _traffic(containers, uses_tcp=False):
                time.sleep(0.5)
            time.sleep(_IDLE_S)
            if case.needs_arp:
                _run(containers[0], "ip neigh flush all")
        else:
            replies = stack.enter_context(_traffic(containers, uses_tcp=case.uses_tcp))
            time.sleep(random.uniform(2, 3))
        for index in case.blocked:
            rule = f"PREROUTING -t raw -s {pair[1 - index].address} -p udp --dport 6784 -j DROP"
            _run(pair[index].name, f"iptables -w -I {rule}")
            stack.callback(_run, pair[index].name, f"iptables -w -D {rule}")
        if case.is_idle:
            replies = stack.enter_context(_traffic(containers, uses_tcp=False))
        _wait(lambda: all("from vxlan to" in _last_change(node) for node in pair), "no switch to sleeve")
        switched_at = time.monotonic()
        _wait(lambda: replies[-1] > switched_at + 1.5, "traffic did not resume")
        return max(later - earlier for earlier, later in pairwise(replies))


@contextmanager
def _traffic(containers: Sequence[str], *, uses_tcp: bool) -> Iterator[list[float]]:
    """Send 50 requests per second. Yields a growing list: the start time, then the time of each reply."""
    if uses_tcp:
        with call_in(containers[1], lambda: socket.create_server(_SERVER)) as listener:
            client = call_in(containers[0], lambda: socket.create_connection(_SERVER, timeout=30))
            server = listener.accept()[0]
    else:
        client, server = udp_socket(containers[0]), udp_socket(containers[1], *_SERVER)
        client.connect(_SERVER)
        server.connect(client.getsockname())
    replies, stop = [time.monotonic()], threading.Event()

    def run() -> None:
        while not stop.wait(_SEND_INTERVAL_S):
            with suppress(OSError):
                client.send(b"x")
            with suppress(OSError):
                server.send(server.recv(65536))
            with suppress(OSError):
                client.recv(65536)
                replies.append(time.monotonic())

    with client, server:
        client.setblocking(False)
        server.setblocking(False)
        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield replies
        finally:
            stop.set()
            thread.join()


@contextmanager
def _container(node: Node, number: int) -> Iterator[str]:
    name = f"{node.name}-container"
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        call_in(node.name, lambda: create_endpoint_veth("vethwl1", "vethwg1", bridge="weave"))
        _run(node.name, f"ip link set vethwg1 netns {name} name eth0")
        _run(name, "sysctl -qw net.ipv6.conf.all.disable_ipv6=1")  # as Docker does
        _run(name, f"ip address add 10.32.0.{number}/16 dev eth0")
        _run(name, "ip link set eth0 up")
        yield name
    finally:
        subprocess.run(["ip", "netns", "delete", name], check=False)


def _cpu_share(pair: Sequence[Node], seconds: float) -> str:
    before = cpu_seconds(pair)
    time.sleep(seconds)
    return f"{(cpu_seconds(pair) - before) / len(pair) / seconds:.3%} of a core"


def _last_change(node: Node) -> str:
    return node.log.rpartition("overlay changed ")[2].partition("\n")[0]


def _wait_for_vxlan(pair: Sequence[Node], count: int) -> None:
    status = endpoints.get_status(["connections"])
    _wait(lambda: all(node.request(status).text.count(" vxlan ") == count for node in pair), "no VXLAN")


def _wait(condition: Callable[[], bool], failure: str) -> None:
    deadline = time.monotonic() + _DEADLINE_S
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"{failure} within {_DEADLINE_S:.0f} s")
        time.sleep(0.5)


def _run(namespace: str, command: str) -> None:
    subprocess.run(["ip", "netns", "exec", namespace, *command.split()], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("routers", type=int, nargs="*", default=(2, 100), help="sizes of the meshes")
    parser.add_argument("--runs", type=int, default=3, help="blocks of each kind")
    parser.add_argument("--rest", type=float, default=60, help="seconds for each CPU measurement")
    parser.add_argument("--slow-pace", action="store_true", help="send idle heartbeats every 50 s")
    options = parser.parse_args()
    kind = _SlowPaceNode if options.slow_pace else Node
    run_benchmark(
        lambda: [row for count in options.routers for row in measure(count, kind, options.runs, options.rest)]
    )


if __name__ == "__main__":
    main()
