"""TCP and round trips through the sleeve overlay, compared with the Go router if WEAVER is set.

    WEAVER=/path/to/weaver python -m tests.bench.bench_sleeve [--runs 5] [--seconds 3]

Each pair is two namespace hosts with one container each. With the Go router, mixed pairs are measured too, in
both directions. Runs alternate, so that other load affects all pairs equally. The CPU column covers only the
forwarding processes of both ends: it excludes iperf3 and the kernel's interrupt handling.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_benchmark, spread
from tests.interop.containers import Container, wait_until_reachable
from tests.interop.go_version import WEAVER
from tests.interop.peers import GoPeer, OurPeer, Peer, wait_for_link
from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.sleeve_hosts import SleeveMesh

_RUNS: Final = 5
_SECONDS: Final = 3
_PORT: Final = 5999
_PINGS: Final = 40
#: For each mode: the session key for bare forwarders, and the password for routers.
_KINDS: Final[dict[str, tuple[bytes | None, str]]] = {
    "plain": (None, ""),
    "password": (bytes(range(32)), "a password of this measurement"),
}
#: Sender and receiver.
_WITH_GO: Final[dict[str, tuple[type[Peer], type[Peer]]]] = {
    "go": (GoPeer, GoPeer),
    "our-go": (OurPeer, GoPeer),
    "go-our": (GoPeer, OurPeer),
}
#: Required multiple of the Go router's throughput.
_TARGETS: Final = {"plain": 3.0, "password": 2.5}


@dataclass(frozen=True, slots=True)
class DataPath:
    """The path between two containers, and the processes that forward frames on it."""

    namespaces: tuple[str, str]
    target: str
    pids: tuple[int, ...]

    def megabits(self, seconds: int, spent: list[float]) -> float:
        """Return one TCP stream's rate at the receiver. Appends the forwarders' CPU usage to `spent`."""
        sender, receiver = self.namespaces
        enter = ["ip", "netns", "exec"]
        server = subprocess.Popen(
            [*enter, receiver, "iperf3", "-s", "-1", "-p", str(_PORT)], stdout=subprocess.DEVNULL
        )
        try:
            self._wait_for_listener()
            before, start_time = self._cpu_seconds(), time.monotonic()
            result = subprocess.run(
                [*enter, sender, "iperf3", "-J", "-c", self.target, "-p", str(_PORT), "-t", str(seconds)],
                capture_output=True,
                text=True,
                check=False,
            )
            spent.append((self._cpu_seconds() - before) / (time.monotonic() - start_time))
            server.wait(10)
        finally:
            server.kill()
            server.wait()
        try:
            rate: float = json.loads(result.stdout)["end"]["sum_received"]["bits_per_second"]
        except (ValueError, KeyError) as error:
            raise BenchError(f"iperf3 to {self.target}: {result.stdout[-300:]}") from error
        return rate / 1e6

    def round_trips(self) -> list[float]:
        """Return the round-trip times of a few pings, in milliseconds."""
        result = subprocess.run(
            ["ip", "netns", "exec", self.namespaces[0], "ping", "-c", str(_PINGS), "-i", "0.01", self.target],
            capture_output=True,
            text=True,
            check=False,
        )
        return [float(value) for value in re.findall(r"time=([\d.]+) ms", result.stdout)]

    def _wait_for_listener(self) -> None:
        deadline = time.monotonic() + 5
        command = ["ip", "netns", "exec", self.namespaces[1], "ss", "-Hltn", f"sport = {_PORT}"]
        while not subprocess.run(command, capture_output=True, text=True, check=True).stdout:
            if time.monotonic() > deadline:
                raise BenchError("iperf3 does not listen")
            time.sleep(0.02)

    def _cpu_seconds(self) -> float:
        ticks = 0
        for pid in self.pids:
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")


@contextmanager
def our_path(key: bytes | None) -> Iterator[DataPath]:
    """Set up two hosts with our sleeve forwarders."""
    underlay, mesh = Underlay(), SleeveMesh()
    try:
        one, two = (mesh.launch(underlay.host()) for _ in range(2))
        mesh.start()
        mesh.join(one, two, session_key=key)
        mesh.wait_established()
        namespaces = one.host.container(), two.host.container()
        yield DataPath(namespaces, "10.32.2.1", (one.process.pid, two.process.pid))
    finally:
        mesh.stop()
        underlay.close()


@contextmanager
def routers_path(kinds: tuple[type[Peer], type[Peer]], password: str) -> Iterator[DataPath]:
    """Set up two hosts with routers of these kinds; the first is the sender."""
    underlay = Underlay()
    with tempfile.TemporaryDirectory() as directory:
        one, two = (kind(underlay.host(), Path(directory)) for kind in kinds)
        try:
            one.start(password=password)
            two.start(one, password=password)
            wait_for_link(one, two)
            first, second = Container(one, "first"), Container(two, "second")
            wait_until_reachable(first, second)
            pids = [pid for peer in (one, two) for pid in (peer.pid, *_children(peer.pid))]
            yield DataPath((first.namespace, second.namespace), second.address, tuple(pids))
        finally:
            for peer in (one, two):
                if peer.is_running:
                    peer.kill()
            underlay.close()


def collect(runs: int = _RUNS, seconds: int = _SECONDS) -> list[Row]:
    """Measure throughput, CPU and round-trip time, and compare with the Go router if available."""
    with ExitStack() as stack:
        paths: dict[str, DataPath] = {}
        for kind, (key, password) in _KINDS.items():
            paths[f"our {kind}"] = stack.enter_context(our_path(key))
            if os.environ.get(WEAVER):
                for name, ends in _WITH_GO.items():
                    paths[f"{name} {kind}"] = stack.enter_context(routers_path(ends, password))
        for path in paths.values():
            path.megabits(1, [])  # warm up caches and discover the path MTU
        spent: dict[str, list[float]] = {name: [] for name in paths}
        measures: dict[str, Callable[[], float]] = {
            name: partial(path.megabits, seconds, spent[name]) for name, path in paths.items()
        }
        rates = alternate(runs, **measures)
        round_trip_times: dict[str, list[float]] = {name: [] for name in paths}
        for _ in range(runs):
            for name, path in paths.items():
                round_trip_times[name] += path.round_trips()
    return [row for kind in _KINDS for row in _rows(kind, rates, spent, round_trip_times)]


def _children(pid: int) -> list[int]:
    """Return the child PIDs; our router forwards frames in a child process."""
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def _rows(
    kind: str,
    rates: dict[str, list[float]],
    spent: dict[str, list[float]],
    round_trip_times: dict[str, list[float]],
) -> list[Row]:
    our, go = f"our {kind}", f"go {kind}"
    has_go = go in rates
    ratio = paired_ratio(rates[our], rates[go]) if has_go else None
    rows = [
        Row(
            measure=f"sleeve {kind}, TCP, two hosts",
            value=spread(rates[our], "Mbit/s"),
            baseline=f"Go {spread(rates[go], 'Mbit/s')}" if has_go else "",
            compared=f"{ratio:.2f} times" if ratio is not None else "",
            target=f">= {_TARGETS[kind]}",
            is_met=ratio >= _TARGETS[kind] if ratio is not None else None,
        ),
        Row(
            measure=f"sleeve {kind}, CPU of both ends",
            value=_percent(spent[our]),
            baseline=f"Go {_percent(spent[go])}" if has_go else "",
            compared=f"{_per_gigabit(spent[our], rates[our]):.2f} s/Gbit"
            + (f", Go {_per_gigabit(spent[go], rates[go]):.2f}" if has_go else ""),
        ),
    ]
    if not round_trip_times[our] or (has_go and not round_trip_times[go]):
        raise BenchError("no ping replies")
    median = statistics.median(round_trip_times[our])
    rows.append(
        Row(
            measure=f"sleeve {kind}, round trip, {len(round_trip_times[our])} pings",
            value=f"{median:.3f} ms",
            baseline=f"Go {statistics.median(round_trip_times[go]):.3f} ms" if has_go else "",
            compared=f"{median / statistics.median(round_trip_times[go]):.2f} x baseline" if has_go else "",
            target="<= 1" if has_go else "",
            is_met=median <= statistics.median(round_trip_times[go]) if has_go else None,
        )
    )
    for name, title in (("our-go", "ours to Go"), ("go-our", "Go to ours")):
        if f"{name} {kind}" in rates:
            rows.append(
                Row(
                    measure=f"sleeve {kind}, TCP, {title}",
                    value=spread(rates[f"{name} {kind}"], "Mbit/s"),
                    baseline=f"Go to Go {spread(rates[go], 'Mbit/s')}",
                    compared=f"{paired_ratio(rates[f'{name} {kind}'], rates[go]):.2f} times",
                )
            )
    return rows


def _percent(shares: list[float]) -> str:
    return f"{statistics.median(shares) * 100:.0f} % of a core"


def _per_gigabit(shares: list[float], rates: list[float]) -> float:
    return statistics.median(share / rate * 1000 for share, rate in zip(shares, rates, strict=True))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=_RUNS)
    parser.add_argument("--seconds", type=int, default=_SECONDS)
    arguments = parser.parse_args()
    run_benchmark(partial(collect, arguments.runs, arguments.seconds))
