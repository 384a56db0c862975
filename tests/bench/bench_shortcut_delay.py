"""How soon a flow gets its shortcut on a busy host, and how much CPU time the router takes meanwhile.

    python -m tests.bench.bench_shortcut_delay

Routers and containers are in network namespaces, without Docker. One pair of containers sends as fast as it
can. Then 50 pairs start together, and ten more one by one, each with up to 100 datagrams a second in both
directions. Twice a second, another port and a firewall rule are added or removed, as for a container.
"""

from __future__ import annotations

import json
import random
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Final

from tests.bench.bench_mesh import cpu_seconds
from tests.bench.measure import Row, run_benchmark, spread
from tests.bench.routers import Node, nodes
from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from tests.lab.helpers.checks import until
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.router_api import endpoints

_TOGETHER, _SINGLY = 50, 10
_TARGET_S: Final = 1.0
_CPU_S: Final = 10
_FLOOD: Final = "ping -qf -s 1000 10.32.2.1"


def collect(kind: type[Node] = Node) -> list[Row]:
    with nodes(2, kind) as routers, closing(Underlay()) as underlay, ExitStack() as stack:
        for number, node in enumerate(routers):
            node.start_router(*(peer.address for peer in routers[:number]))
            node.wait_until_ready()
        hosts = [Host(underlay, node.name, number) for number, node in enumerate(routers, 1)]
        fastest, _ = (host.container() for host in hosts)
        pairs = [_add_pair(hosts, number + 2, stack) for number in range(_TOGETHER + _SINGLY)]
        active: list[socket.socket] = []

        def start(group: Sequence[list[socket.socket]]) -> float:
            """Return the time until both hosts have filters for both directions of all active pairs."""
            time.sleep(random.uniform(0.5, 1.5))
            began = time.monotonic()
            active.extend(end for pair in group for end in pair)
            until(lambda: min(map(_count_flows, routers)) == len(active) + 2, 60, "all flows", every=0.05)
            return time.monotonic() - began

        flood = subprocess.Popen(["ip", "netns", "exec", fastest, *_FLOOD.split()], stdout=subprocess.DEVNULL)
        stack.callback(stack.enter_context(flood).kill)
        stack.enter_context(_repeat(partial(_send, active), 0.01))
        start([])
        with _repeat(partial(_change, hosts[0]), 0.5):
            delays = {
                f"the last of {_TOGETHER} pairs that start together": [start(pairs[:_TOGETHER])],
                "one more pair": [start([pair]) for pair in pairs[_TOGETHER:]],
            }
        time.sleep(2)
        before = cpu_seconds(routers)
        time.sleep(_CPU_S)
        share = (cpu_seconds(routers) - before) / len(routers) / _CPU_S
    rows = [
        Row(measure=name, value=spread(values, "s", 2), target="1 s", is_met=max(values) <= _TARGET_S)
        for name, values in delays.items()
    ]
    return [*rows, Row(measure="a router with all pairs active", value=f"{share:.2%} of a core")]


def _add_pair(hosts: Sequence[Host], number: int, stack: ExitStack) -> list[socket.socket]:
    ends = [stack.enter_context(udp_socket(host.container(), port=9)) for host in hosts]
    for end, peer in zip(ends, reversed(hosts), strict=True):
        end.setblocking(False)
        end.connect((f"10.32.{peer.number}.{number}", 9))
    return ends


def _count_flows(router: Node) -> int:
    return int(json.loads(router.request(endpoints.get_report()))["Router"]["Shortcut"]["Flows"])


def _send(ends: Sequence[socket.socket]) -> None:
    for end in ends:
        with suppress(BlockingIOError):  # ARP has not finished
            end.send(b"x")


def _change(host: Host) -> None:
    rule = "PREROUTING -t raw -d 172.18.0.9 ! -i docker_gwbridge -j DROP"
    call_in(host.namespace, lambda: create_endpoint_veth("vethwlother", "other"))
    host.run("ip link set other up")
    host.run(f"iptables -w -A {rule}")
    time.sleep(0.5)
    host.run("ip link delete other")
    host.run(f"iptables -w -D {rule}")


@contextmanager
def _repeat(action: Callable[[], None], pause_s: float) -> Iterator[None]:
    stop = threading.Event()

    def run() -> None:
        while not stop.wait(pause_s):
            action()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


if __name__ == "__main__":
    run_benchmark(collect)
