"""How long traffic between two containers stops when UDP port 6784 is blocked, and what the checks cost.

    python -m tests.bench.bench_failover [--runs N] [--rest SECONDS] [--slow-pace | --full-mesh] [ROUTERS ...]
    python -m tests.bench.bench_failover --baseline COMMIT [--rest SECONDS] [ROUTERS ...]

Routers are processes in network namespaces. The two measured ones are connected to all others. Those have
only two neighbours and so ask for a heartbeat every 5 s, which takes more CPU time than in a full mesh.
`--full-mesh` connects all pairs, for which 100 routers need two otherwise idle cores.
`--slow-pace` is a cheap substitute for many routers: it forces the heartbeat interval of the largest meshes.
`--baseline` only compares the CPU time at rest with that of another commit, in two meshes side by side.
"""

from __future__ import annotations

import argparse
import io
import os
import random
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from tests.bench.bench_mesh import cpu_seconds
from tests.bench.measure import BenchError, Row, run_benchmark, spread
from tests.bench.routers import Node, nodes
from tests.kernel.harness import large_mesh_router
from tests.kernel.harness.namespaces import call_in, udp_socket
from tests.releases import read_git
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.router_api import endpoints
from weave_cli.router_api.sync import RouterUnreachableError

_TARGET_S: Final = 3.0
_SERVER: Final = ("10.32.0.2", 7)
_SEND_INTERVAL_S: Final = 0.02
#: Long enough for routers to stop polling.
_IDLE_S: Final = 7.0
#: Until the work that follows a start has ended.
_SETTLE_S: Final = 20.0
_DEADLINE_S: Final = 180.0
_MESH_DEADLINE_S: Final = 900.0


class _Case(NamedTuple):
    name: str
    #: The hosts that drop packets from the other one: 0 has the client, 1 the server.
    blocked: tuple[int, ...]
    is_idle: bool = False
    needs_arp: bool = False
    uses_tcp: bool = False
    has_broadcasts: bool = False


_CASES: Final = (
    _Case("both directions", (0, 1)),
    _Case("requests only", (1,)),
    _Case("replies only", (0,)),
    _Case("both directions, TCP", (0, 1), uses_tcp=True),
    _Case("while idle", (0, 1), is_idle=True),
    _Case("while idle, ARP first", (1,), is_idle=True, needs_arp=True),
    _Case("amid broadcasts, ARP first", (1,), is_idle=True, needs_arp=True, has_broadcasts=True),
)


class _SlowPaceNode(Node):
    def _program(self) -> list[str]:
        return [sys.executable, "-P", large_mesh_router.__file__, f"--state-dir={self.directory}"]


class _BaselineNode(Node):
    #: The directory that has another commit's `weave_cli`; empty for this tree's.
    source = ""

    def _program(self) -> list[str]:
        return [*(("env", f"PYTHONPATH={self.source}") if self.source else ()), *super()._program()]


def measure(count: int, kind: type[Node], runs: int, rest_s: float, *, is_full_mesh: bool) -> list[Row]:
    with nodes(count, kind) as routers, ExitStack() as stack:
        _connect(routers, is_full_mesh=is_full_mesh)
        containers = [stack.enter_context(_container(routers[number - 1], number)) for number in (1, 2)]
        time.sleep(_SETTLE_S)
        return [
            *_measure_cpu(routers, containers, rest_s),
            *(_measure_case(case, routers, containers, runs) for case in _CASES),
            _measure_load(routers, containers, rest_s),
        ]


def compare_rest(count: int, commit: str, rest_s: float) -> Row:
    with tempfile.TemporaryDirectory() as source, nodes(2 * count, _BaselineNode) as routers:
        with tarfile.open(fileobj=io.BytesIO(read_git("archive", commit, "weave_cli"))) as archive:
            archive.extractall(source)
        meshes = routers[:count], routers[count:]
        for node in meshes[1]:
            assert isinstance(node, _BaselineNode)
            node.source = source
        for mesh in meshes:
            _connect(mesh, is_full_mesh=True)
        time.sleep(_SETTLE_S)
        ours, theirs = _cpu_shares(meshes, rest_s)
    return Row(
        measure=f"{count} hosts: CPU at rest",
        value=f"{ours:.3%} of a core",
        baseline=f"{theirs:.3%} at {commit}",
        compared=f"{ours / theirs:.2f}",
        target="1.00",
        is_met=ours <= theirs,
    )


def _connect(routers: Sequence[Node], *, is_full_mesh: bool) -> None:
    """A full mesh connects after all routers have started, because it would starve those that start last."""
    hubs = [node.address for node in routers[:2]]
    for number, node in enumerate(routers):
        node.start_router(*(() if is_full_mesh else ("--no-discovery", *hubs[:number])))
        node.wait_until_ready()
    for node in routers[1:] if is_full_mesh else ():
        node.request(endpoints.connect(hubs[:1], replace=False))
    _wait_for_vxlan(routers if is_full_mesh else routers[:2], len(routers) - 1, _MESH_DEADLINE_S)


def _measure_cpu(routers: Sequence[Node], containers: Sequence[str], seconds: float) -> Iterator[Row]:
    """The shares of the client's host, and of the average other host."""
    for name, activity in (
        ("at rest", nullcontext()),
        ("with one busy path", _traffic(containers, uses_tcp=False)),
        ("with steady broadcasts", _broadcasts(containers[0])),
    ):
        with activity:
            first, others = _cpu_shares((routers[:1], routers[1:]), seconds)
        value = f"{first:.3%} of a core, others {others:.3%}"
        yield Row(measure=f"{len(routers)} hosts: CPU {name}", value=value)


def _measure_case(case: _Case, routers: Sequence[Node], containers: Sequence[str], runs: int) -> Row:
    outages, label = [], f"{len(routers)} hosts: blocked {case.name}"
    switches = _count_switches(routers)
    for _ in range(runs):
        outages.append(_measure_outage(case, routers[:2], containers))
        print(f"{label}: {outages[-1]:.2f} s", file=sys.stderr)
        _wait_for_vxlan(routers[:2], len(routers) - 1)
    extra = _count_switches(routers) - switches - 2 * runs
    return Row(
        measure=label,
        value=f"{spread(outages, 's', 1)}, {extra} false switches",
        target="3 s",
        is_met=max(outages) <= _TARGET_S and extra == 0,
    )


def _measure_load(routers: Sequence[Node], containers: Sequence[str], seconds: float) -> Row:
    """Count switches while all cores are busy, TCP fills the path, and broadcasts use all other paths."""
    before = _count_switches(routers)
    with ExitStack() as stack:
        for _ in range(4 * (os.cpu_count() or 1)):
            stack.enter_context(_process(sys.executable, "-c", "while True: pass"))
        stack.enter_context(_process("ip", "netns", "exec", containers[1], "iperf3", "--server"))
        stack.enter_context(_broadcasts(containers[0]))
        _wait(lambda: ":5201 " in _run(containers[1], "ss -ltn"), "iperf3 did not start")
        _run(containers[0], f"iperf3 --client {_SERVER[0]} --bidir --parallel 4 --time {seconds:.0f}")
    extra = _count_switches(routers) - before
    label = f"{len(routers)} hosts: false switches under load"
    return Row(measure=label, value=str(extra), target="0", is_met=extra == 0)


def _measure_outage(case: _Case, pair: Sequence[Node], containers: Sequence[str]) -> float:
    """Return the longest time without a reply."""
    with ExitStack() as stack:
        if case.is_idle:
            with _traffic(containers, uses_tcp=False):
                time.sleep(0.5)
            if case.has_broadcasts:
                stack.enter_context(_broadcasts(containers[0]))
            time.sleep(_IDLE_S + random.random())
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


def _broadcasts(container: str) -> AbstractContextManager[None]:
    """Send five broadcasts per second, which get no reply."""
    return _process("ip", "netns", "exec", container, "ping", "-qb", "-i0.2", "10.32.255.255")


@contextmanager
def _process(*command: str) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
            if process.poll() is not None:
                raise BenchError(f"{' '.join(command)}: status {process.returncode}")
        finally:
            process.kill()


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


def _cpu_shares(groups: Sequence[Sequence[Node]], seconds: float) -> list[float]:
    """The average share of a core that a router of each group takes."""
    before = [cpu_seconds(group) for group in groups]
    time.sleep(seconds)
    spent = (cpu_seconds(group) - start for group, start in zip(groups, before, strict=True))
    return [cpu_s / len(group) / seconds for cpu_s, group in zip(spent, groups, strict=True)]


def _count_switches(routers: Sequence[Node]) -> int:
    return sum(node.log.count("from vxlan to") for node in routers)


def _last_change(node: Node) -> str:
    return node.log.rpartition("overlay changed ")[2].partition("\n")[0]


def _wait_for_vxlan(routers: Sequence[Node], count: int, within_s: float = _DEADLINE_S) -> None:
    def is_connected(node: Node) -> bool:
        with suppress(RouterUnreachableError):  # too busy to respond
            return node.request(endpoints.get_status(["connections"])).text.count(" vxlan ") == count
        return False

    for node in routers:
        _wait(partial(is_connected, node), "no VXLAN", within_s)


def _wait(condition: Callable[[], bool], failure: str, within_s: float = _DEADLINE_S) -> None:
    deadline = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"{failure} within {within_s:.0f} s")
        time.sleep(within_s / 360)


def _run(namespace: str, command: str) -> str:
    return subprocess.check_output(["ip", "netns", "exec", namespace, *command.split()], text=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("routers", type=int, nargs="*", default=(2, 100), help="sizes of the meshes")
    parser.add_argument("--runs", type=int, default=3, help="blocks of each kind")
    parser.add_argument(
        "--rest", type=float, default=60, help="seconds for each CPU measurement, and of load"
    )
    parser.add_argument("--slow-pace", action="store_true", help="send idle heartbeats every 50 s")
    parser.add_argument("--full-mesh", action="store_true", help="connect all pairs of routers")
    parser.add_argument("--baseline", metavar="COMMIT", help="only compare the CPU time at rest")
    options = parser.parse_args()
    kind = _SlowPaceNode if options.slow_pace else Node

    def measure_size(count: int) -> list[Row]:
        if options.baseline:
            return [compare_rest(count, options.baseline, options.rest)]
        return measure(count, kind, options.runs, options.rest, is_full_mesh=options.full_mesh)

    run_benchmark(lambda: [row for count in options.routers for row in measure_size(count)])


if __name__ == "__main__":
    main()
