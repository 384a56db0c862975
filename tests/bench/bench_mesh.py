"""How the costs of a mesh of real routers grow with their number.

    python -m tests.bench.bench_mesh [--one-by-one] [--rest SECONDS] [ROUTERS ...]

Each router is a process in a network namespace of its own, all on one bridge. They start unconnected, so that
the start of so many processes is not measured; then each is told of the first. If WEAVER names a Go router,
it is measured as well. 200 routers need 16 GB of memory, and 25 minutes on two cores.
"""

from __future__ import annotations

import argparse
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
from typing import Final

import dns.message

from tests.bench.growth import Figures, render_growth
from tests.bench.measure import BenchError, prepare_process
from tests.bench.routers import GoNode, Node, nodes
from tests.interop.go_version import WEAVER
from tests.kernel.namespaces import udp_socket
from weave_cli.net.addresses import parse_address
from weave_cli.router_api import endpoints

_SIZES: Final = (5, 20, 50)
_STARTS_AT_ONCE: Final = 4
_DEADLINE_S: Final = 1800.0
#: Until what follows new connections and names is over.
_SETTLE_S: Final = 20.0
_SAMPLES: Final = 5


def measure(count: int, kind: type[Node], *, is_one_by_one: bool, rest_s: float) -> Figures:
    """The figures of one mesh, by what they are."""
    figures: Figures = {}
    with nodes(count, kind) as made:
        connect, rest = partial(_connect, is_one_by_one=is_one_by_one), partial(_rest, rest_s=rest_s)
        for step in (_start, connect, _allocate, _register, rest, _kill):
            figures |= (found := step(made))
            print(count, {name: round(value, 2) for name, value in found.items()}, file=sys.stderr)
    return figures


def _start(made: Sequence[Node]) -> Figures:
    for begin in range(0, len(made), _STARTS_AT_ONCE):
        for node in made[begin : begin + _STARTS_AT_ONCE]:
            node.start_router()
        for node in made[begin : begin + _STARTS_AT_ONCE]:
            node.wait_until_ready()
    return {"start, CPU of each, s": _cpu_seconds(made) / len(made)}


def _connect(made: Sequence[Node], *, is_one_by_one: bool) -> Figures:
    first, *others = made
    count = len(made)
    before, begun = _cpu_seconds(made), time.perf_counter()
    connect = endpoints.connect([first.address], replace=False)
    if is_one_by_one:
        for number, node in enumerate(others, 1):
            node.ask(connect)
            _wait_for_all([node], f" ({number} established)")
    else:
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(lambda node: node.ask(connect), others))
    _wait_for_all(made, f"Peers: {count} ")
    known_s = time.perf_counter() - begun
    print(f"{count} know each other after {known_s:.1f} s", file=sys.stderr)
    _wait_for_all(made, _full_mesh(count))
    full_s, spent_s = time.perf_counter() - begun, _cpu_seconds(made) - before
    return {
        "all know all, s": known_s,
        "full mesh, s": full_s,
        "full mesh, CPU of all, s": spent_s,
        "CPU for each connection, ms": spent_s * 1000 / (count * (count - 1) / 2),
    }


def _allocate(made: Sequence[Node]) -> Figures:
    """The first address takes an election; most of the next ones take a request for space."""
    times = []
    for node in made[::-1][: _SAMPLES + 1]:
        _wait_until_calm(made)
        begun = time.perf_counter()
        node.ask(endpoints.allocate(ident=node.name))
        times.append((time.perf_counter() - begun) * 1000)
    return {"first address, ms": times[0], "first address of other hosts, ms": statistics.median(times[1:])}


def _register(made: Sequence[Node]) -> Figures:
    times = []
    with _resolvers(made) as resolvers:
        for number, node in enumerate(made[:_SAMPLES]):
            _wait_until_calm(made)
            begun = time.perf_counter()
            node.ask(endpoints.add_name(node.name, parse_address(f"10.32.0.{number + 1}"), _name(number)))
            _wait_for_name(resolvers, _name(number))
            times.append((time.perf_counter() - begun) * 1000)
    return {"new name answered on all, ms": statistics.median(times)}


def _rest(made: Sequence[Node], rest_s: float) -> Figures:
    time.sleep(min(_SETTLE_S, rest_s))
    before, begun = _cpu_seconds(made), time.perf_counter()
    time.sleep(rest_s)
    share = (_cpu_seconds(made) - before) / (time.perf_counter() - begun)
    return {
        "at rest, CPU of each, %": share * 100 / len(made),
        "memory of each, MB": statistics.median(map(_memory_mb, made)),
    }


def _kill(made: Sequence[Node]) -> Figures:
    """One in twenty. Raises BenchError if the others lose names."""
    count = len(made) - max(1, len(made) // 20)
    left, killed = made[:count], made[count:]
    ended = [_count_ended(node) for node in left]
    begun = time.perf_counter()
    for node in killed:
        node.kill_router()
    _wait_for_all(left, _full_mesh(count))
    seconds = time.perf_counter() - begun
    with _resolvers(left) as resolvers:
        for number in range(min(_SAMPLES, count)):
            _wait_for_name(resolvers, _name(number))
    lost = [_count_ended(node) - before for node, before in zip(left, ended, strict=True)]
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


def _wait_for_all(made: Sequence[Node], text: str) -> None:
    """Until the status of each has this text. One is asked first, as answers take the routers' time."""
    begun = time.monotonic()

    def wait(node: Node) -> None:
        while text not in (page := node.ask(endpoints.get_status()).text):
            waited_s = time.monotonic() - begun
            if waited_s > _DEADLINE_S:
                raise BenchError(f"no '{text}' after {_DEADLINE_S:.0f} s:\n{page}")
            time.sleep(max(0.05, waited_s / 20))

    wait(made[-1])
    with ThreadPoolExecutor(len(made)) as threads:
        list(threads.map(wait, made[:-1]))


def _wait_until_calm(made: Sequence[Node]) -> None:
    """Until the routers have worked off the last step, or seem to be always that busy."""
    for _ in range(60):
        before = _cpu_seconds(made)
        time.sleep(0.25)
        if _cpu_seconds(made) - before < 0.25 * (0.1 + 0.0075 * len(made)):
            return


@contextmanager
def _resolvers(made: Sequence[Node]) -> Iterator[list[socket.socket]]:
    with ExitStack() as stack:
        yield [stack.enter_context(udp_socket(node.name)) for node in made]


def _wait_for_name(resolvers: Sequence[socket.socket], name: str) -> None:
    question = dns.message.make_query(name, "A").to_wire()
    deadline = time.monotonic() + 60
    for resolver in resolvers:
        while True:
            resolver.settimeout(60)
            resolver.sendto(question, ("127.0.0.1", 53))
            if resolver.recv(4096)[6:8] != b"\0\0":  # the number of answers
                break
            if time.monotonic() > deadline:
                raise BenchError(f"{name} is not answered on all routers")
            time.sleep(0.001)


def _cpu_seconds(made: Sequence[Node]) -> float:
    """Of all threads; the scheduler counts nanoseconds, where /proc/PID/stat has hundredths of seconds."""
    total = 0
    for pid in (pid for node in made for pid in node.router_pids):
        for thread in os.listdir(f"/proc/{pid}/task"):
            total += int(Path(f"/proc/{pid}/task/{thread}/schedstat").read_text().split()[0])
    return total / 1e9


def _memory_mb(node: Node) -> float:
    """Pages that processes share count in part."""
    texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in node.router_pids)
    return sum(int(re.findall(r"^Pss: +(\d+)", text, re.MULTILINE)[0]) for text in texts) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("routers", type=int, nargs="*", default=_SIZES, help="sizes of the meshes")
    parser.add_argument("--one-by-one", action="store_true", help="connect each when the last one is done")
    parser.add_argument("--rest", type=float, default=60, help="seconds to watch the routers at rest")
    arguments = parser.parse_args()
    prepare_process()
    kinds: dict[str, type[Node]] = {"": Node} | ({"Go ": GoNode} if os.environ.get(WEAVER) else {})
    try:
        columns = {
            f"{label}{count}": measure(count, kind, is_one_by_one=arguments.one_by_one, rest_s=arguments.rest)
            for count in arguments.routers
            for label, kind in kinds.items()
        }
    except BenchError as error:
        raise SystemExit(f"not measured: {error}") from error
    print(render_growth("routers", columns))


if __name__ == "__main__":
    main()
