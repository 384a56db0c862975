"""How the costs of a mesh of real routers grow with its size.

    python -m tests.bench.bench_mesh [--one-by-one] [--rest SECONDS] [--password] [--networks N]
                                     [--baseline PYTHON] [ROUTERS ...]

Each router is a process in its own network namespace, all on one bridge. They start unconnected, so that
process startup is not measured, and then each connects to the first. If WEAVER is the path of a Go router, it
is measured too. 100 routers need 7 GB of memory and ten minutes on two cores.
"""

from __future__ import annotations

import argparse
import math
import os
import re
import socket
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import dns.message

from tests.bench.growth import Figures, render_growth
from tests.bench.measure import BenchError, prepare_process, process_cpu_s
from tests.bench.routers import GoNode, Node, nodes
from tests.interop.go_version import WEAVER
from tests.kernel.harness.namespaces import udp_socket
from weave_cli.net.addresses import parse_address
from weave_cli.router_api import endpoints, network_calls
from weave_cli.router_api.shared_networks import NetworkRequest

_SIZES: Final = (5, 20, 50)
_STARTS_AT_ONCE: Final = 4
_DEADLINE_S: Final = 1800.0
#: Time for the gossip about new connections and names to end.
_SETTLE_S: Final = 20.0
_SAMPLES: Final = 5
_MAX_POLL_S: Final = 2.0
#: For the gossip that follows a restart, which includes connections that are announced late.
_AFTER_RESTART_S: Final = 10.0


class Build(NamedTuple):
    """The routers of one column."""

    kind: type[Node] = Node
    python: str = sys.executable


def measure(count: int, build: Build, arguments: argparse.Namespace) -> Figures:
    """Measure one mesh of `count` routers."""
    figures: Figures = {}
    with nodes(count, build.kind) as routers:
        for node in routers:
            node.python = build.python
            node.password = "benchmark" if arguments.password else ""
        start = partial(_start, networks=0 if build.kind is GoNode else arguments.networks)
        connect = partial(_connect, is_one_by_one=arguments.one_by_one)
        rest = partial(_measure_idle, idle_s=arguments.rest)
        for step in (start, connect, _allocate, _register, rest, _restart, _kill):
            figures |= (step_figures := step(routers))
            print(count, {name: round(value, 2) for name, value in step_figures.items()}, file=sys.stderr)
    # Routers that share cores connect so slowly that their upkeep becomes a large part of the total.
    upkeep_s = figures["idle, CPU of each, %"] / 100 * count * figures["full mesh, s"]
    rest_s = figures["full mesh, CPU of all, s"] - upkeep_s
    return figures | {"CPU for each connection, less idle CPU, ms": rest_s * 1000 / math.comb(count, 2)}


def _start(routers: Sequence[Node], *, networks: int) -> Figures:
    for begin in range(0, len(routers), _STARTS_AT_ONCE):
        for node in routers[begin : begin + _STARTS_AT_ONCE]:
            node.start_router()
        for node in routers[begin : begin + _STARTS_AT_ONCE]:
            node.wait_until_ready()
    figures = {"start, CPU of each, s": cpu_seconds(routers) / len(routers)}
    for number in range(networks):
        routers[0].request(network_calls.create_network(f"network{number}", NetworkRequest()))
    return figures


def _connect(routers: Sequence[Node], *, is_one_by_one: bool) -> Figures:
    first, *others = routers
    count = len(routers)
    before, start_time = cpu_seconds(routers), time.perf_counter()
    connect = endpoints.connect([first.address], replace=False)
    if is_one_by_one:
        for number, node in enumerate(others, 1):
            node.request(connect)
            _wait_for_all([node], f" ({number} established)")
    else:
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(lambda node: node.request(connect), others))
    _wait_for_all(routers, f"Peers: {count} ")
    known_s = time.perf_counter() - start_time
    print(f"{count} know each other after {known_s:.1f} s", file=sys.stderr)
    _wait_for_all(routers, _full_mesh(count))
    full_s, spent_s = time.perf_counter() - start_time, cpu_seconds(routers) - before
    return {
        "all peers known, s": known_s,
        "full mesh, s": full_s,
        "full mesh, CPU of all, s": spent_s,
        "CPU for each connection, ms": spent_s * 1000 / math.comb(count, 2),
    }


def _allocate(routers: Sequence[Node]) -> Figures:
    """The first allocation needs an election; most of the following ones need a space request."""
    times = []
    for node in routers[::-1][: _SAMPLES + 1]:
        _wait_until_idle(routers)
        start_time = time.perf_counter()
        node.request(endpoints.allocate(ident=node.name))
        times.append((time.perf_counter() - start_time) * 1000)
    return {"first address, ms": times[0], "first address of other hosts, ms": statistics.median(times[1:])}


def _register(routers: Sequence[Node]) -> Figures:
    times = []
    with _resolvers(routers) as resolvers:
        for number, node in enumerate(routers[:_SAMPLES]):
            _wait_until_idle(routers)
            start_time = time.perf_counter()
            node.request(endpoints.add_name(node.name, parse_address(f"10.32.0.{number + 1}"), _name(number)))
            _wait_for_name(resolvers, _name(number))
            times.append((time.perf_counter() - start_time) * 1000)
    return {"new name resolves everywhere, ms": statistics.median(times)}


def _measure_idle(routers: Sequence[Node], idle_s: float) -> Figures:
    time.sleep(min(_SETTLE_S, idle_s))
    before, start_time = cpu_seconds(routers), time.perf_counter()
    time.sleep(idle_s)
    share = (cpu_seconds(routers) - before) / (time.perf_counter() - start_time)
    return {
        "idle, CPU of each, %": share * 100 / len(routers),
        "memory of each, MB": statistics.median(map(_memory_mb, routers)),
    }


def _restart(routers: Sequence[Node]) -> Figures:
    """Restart the last router. The others' CPU time includes their upkeep."""
    *others, restarted = routers
    before, start_time = cpu_seconds(others), time.perf_counter()
    restarted.stop_router()
    restarted.start_router(others[0].address)
    restarted.wait_until_ready()
    _wait_for_all([restarted], _full_mesh(len(routers)))
    seconds = time.perf_counter() - start_time
    time.sleep(_AFTER_RESTART_S)
    return {
        "one restarts: connected to all, s": seconds,
        "one restarts: CPU of each other, ms": (cpu_seconds(others) - before) * 1000 / len(others),
    }


def _kill(routers: Sequence[Node]) -> Figures:
    """Kill one router in twenty. Raises BenchError if the others lose DNS names."""
    count = len(routers) - max(1, len(routers) // 20)
    survivors, killed = routers[:count], routers[count:]
    ended = [_count_ended(node) for node in survivors]
    start_time = time.perf_counter()
    for node in killed:
        node.kill_router()
    _wait_for_all(survivors, _full_mesh(count))
    seconds = time.perf_counter() - start_time
    with _resolvers(survivors) as resolvers:
        for number in range(min(_SAMPLES, count)):
            _wait_for_name(resolvers, _name(number))
    lost = [_count_ended(node) - before for node, before in zip(survivors, ended, strict=True)]
    return {
        "one in twenty killed: forgotten by all, s": seconds,
        "other connections lost": sum(lost) - len(lost) * len(killed),
    }


def _name(number: int) -> str:
    return f"name{number}.weave.local."


def _full_mesh(count: int) -> str:
    return f"Peers: {count} (with {count * (count - 1)} established connections)"


def _count_ended(node: Node) -> int:
    return node.log.count("connection shutting down")


def _wait_for_all(routers: Sequence[Node], text: str) -> None:
    """Wait until each router's status contains `text`. Polls one router first, because polling costs CPU."""
    start_time = time.monotonic()

    def wait(node: Node) -> None:
        while text not in (page := node.request(endpoints.get_status()).text):
            waited_s = time.monotonic() - start_time
            if waited_s > _DEADLINE_S:
                raise BenchError(f"no '{text}' after {_DEADLINE_S:.0f} s:\n{page}")
            time.sleep(min(max(0.05, waited_s / 20), _MAX_POLL_S))

    wait(routers[-1])
    with ThreadPoolExecutor(len(routers)) as threads:
        list(threads.map(wait, routers[:-1]))


def _wait_until_idle(routers: Sequence[Node]) -> None:
    """Wait until the routers are idle after the last step, for at most 15 s."""
    for _ in range(60):
        before = cpu_seconds(routers)
        time.sleep(0.25)
        if cpu_seconds(routers) - before < 0.25 * (0.1 + 0.0075 * len(routers)):
            return


@contextmanager
def _resolvers(routers: Sequence[Node]) -> Iterator[list[socket.socket]]:
    with ExitStack() as stack:
        yield [stack.enter_context(udp_socket(node.name)) for node in routers]


def _wait_for_name(resolvers: Sequence[socket.socket], name: str) -> None:
    query = dns.message.make_query(name, "A").to_wire()
    deadline = time.monotonic() + 60
    for resolver in resolvers:
        while True:
            resolver.settimeout(60)
            resolver.sendto(query, ("127.0.0.1", 53))
            if resolver.recv(4096)[6:8] != b"\0\0":  # the number of answers
                break
            if time.monotonic() > deadline:
                raise BenchError(f"{name} does not resolve on all routers")
            time.sleep(0.001)


def cpu_seconds(routers: Sequence[Node]) -> float:
    return sum(process_cpu_s(pid) for node in routers for pid in node.router_pids)


def _memory_mb(node: Node) -> float:
    """Return the proportional set size, in which shared pages count in part."""
    texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in node.router_pids)
    return sum(int(re.findall(r"^Pss: +(\d+)", text, re.MULTILINE)[0]) for text in texts) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("routers", type=int, nargs="*", default=_SIZES, help="sizes of the meshes")
    parser.add_argument("--one-by-one", action="store_true", help="connect the routers sequentially")
    parser.add_argument("--rest", type=float, default=60, help="seconds to measure the idle routers")
    parser.add_argument("--password", action="store_true", help="encrypt the connections")
    parser.add_argument("--networks", type=int, default=0, help="number of networks on the first router")
    parser.add_argument("--baseline", metavar="PYTHON", help="also measure this interpreter's weave")
    arguments = parser.parse_args()
    prepare_process()
    builds = {"": Build()}
    if arguments.baseline:
        builds["base "] = Build(python=arguments.baseline)
    if os.environ.get(WEAVER):
        builds["Go "] = Build(kind=GoNode)
    try:
        columns = {
            f"{label}{count}": measure(count, build, arguments)
            for count in arguments.routers
            for label, build in builds.items()
        }
    except BenchError as error:
        raise SystemExit(f"not measured: {error}") from error
    print(render_growth("routers", columns))


if __name__ == "__main__":
    main()
