"""TCP and round trips through the sleeve overlay, compared with the Go router if WEAVER is set.

    WEAVER=/path/to/weaver python -m tests.bench.bench_sleeve [--runs 5] [--seconds 3] [--against CHECKOUT]

Each pair is two namespace hosts with one container each. With the Go router, mixed pairs are measured too, in
both directions. Runs alternate, so that other load affects all pairs equally. The CPU column covers only the
forwarding processes of both ends: it excludes iperf3 and the kernel's interrupt handling. With --against, the
baseline is another checkout of this project, to measure the effect of a change.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, Final

from tests.bench.measure import (
    BenchError,
    Row,
    alternate,
    paired_ratio,
    prepare_process,
    run_benchmark,
    spread,
)
from tests.interop.containers import Container, wait_until_reachable
from tests.interop.go_version import WEAVER
from tests.interop.peers import GoPeer, OurPeer, Peer, wait_for_link
from tests.kernel.namespaces import Underlay, call_in
from tests.kernel.sleeve_hosts import SleeveMesh
from weave_cli.net.packets import internet_checksum

_RUNS: Final = 5
_SECONDS: Final = 3
_PORT: Final = 5999
_PINGS: Final = 40
# linux/if_packet.h
_SOL_PACKET: Final = 263
_PACKET_VNET_HDR: Final = 15
#: A TCP payload that fits every path here, the payload of a large segment, and large segments in flight.
_SEGMENT_PAYLOAD: Final = 1360
_LARGE_PAYLOAD: Final = 44 * _SEGMENT_PAYLOAD
_WINDOW: Final = 12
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

    def cpu_per_gigabit(self, seconds: float) -> float:
        """Return the forwarders' CPU seconds per Gbit of TCP payload, under saturation.

        Segments look like those of a TCP stack but are never acknowledged, so neither the rate nor the batch
        size depends on other load.
        """
        macs = [call_in(namespace, _mac_of_eth0) for namespace in self.namespaces]
        frame = _large_segment(macs[1] + macs[0])
        with (
            call_in(self.namespaces[0], _raw_socket) as sender,
            call_in(self.namespaces[1], _counters) as arrived,
        ):
            before, carried, start_time = self._cpu_seconds(), 0, time.monotonic()
            while time.monotonic() < start_time + seconds:
                target = _received_bytes(arrived) + _WINDOW * _LARGE_PAYLOAD
                for _ in range(_WINDOW):
                    sender.send(frame)
                deadline = time.monotonic() + 5
                while _received_bytes(arrived) < target:
                    if time.monotonic() > deadline:
                        raise BenchError("frames were lost")
                    time.sleep(0.001)
                carried += _WINDOW * _LARGE_PAYLOAD
            return (self._cpu_seconds() - before) / (carried * 8 / 1e9)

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


def _large_segment(macs: bytes) -> bytes:
    """Build a virtio header and a TCP segment that needs segmentation, to an unassigned address."""
    addresses = bytes((10, 32, 1, 1, 10, 32, 99, 99))
    length = 20 + _LARGE_PAYLOAD
    ip = b"\x45\0" + (20 + length).to_bytes(2, "big") + b"\0\0\x40\0\x40\6\0\0" + addresses
    ip = ip[:10] + internet_checksum(ip).to_bytes(2, "big") + ip[12:]
    pseudo = internet_checksum(addresses + b"\0\6" + length.to_bytes(2, "big")) ^ 0xFFFF
    tcp = bytes((156, 64, 0, 80)) + bytes(8) + b"\x50\x10\1\0" + pseudo.to_bytes(2, "big") + b"\0\0"
    virtio = struct.pack("=BBHHHH", 1, 1, 54, _SEGMENT_PAYLOAD, 34, 16)
    return virtio + macs + b"\x08\0" + ip + tcp + bytes(_LARGE_PAYLOAD)


def _raw_socket() -> socket.socket:
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    sock.setsockopt(_SOL_PACKET, _PACKET_VNET_HDR, 1)
    sock.bind(("eth0", 0))
    return sock


def _mac_of_eth0() -> bytes:
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sock:
        sock.bind(("eth0", 0))
        mac: bytes = sock.getsockname()[4]
        return mac


def _counters() -> IO[str]:
    return open("/proc/thread-self/net/dev")


def _received_bytes(counters: IO[str]) -> int:
    counters.seek(0)
    return next(int(line.split()[1]) for line in counters if line.lstrip().startswith("eth0:"))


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


def compare(checkout: Path, runs: int, seconds: int) -> list[Row]:
    """Compare throughput and CPU usage with another checkout."""
    rows = []
    for kind in _KINDS:
        samples: dict[Path, list[Sample]] = {Path.cwd(): [], checkout: []}
        for _ in range(runs):
            for directory, taken in samples.items():
                taken.append(_sample_in(directory, kind, seconds))
        ours, theirs = samples.values()
        rates = [[sample.megabits for sample in taken] for taken in (ours, theirs)]
        costs = [[sample.cpu_per_gigabit for sample in taken] for taken in (ours, theirs)]
        for measure, unit, digits, (here, there) in (
            ("TCP, two hosts", "Mbit/s", 0, rates),
            ("CPU of both ends", "s/Gbit", 2, costs),
        ):
            rows.append(
                Row(
                    measure=f"sleeve {kind}, {measure}",
                    value=spread(here, unit, digits),
                    baseline=spread(there, unit, digits),
                    compared=f"{paired_ratio(here, there):.2f} times",
                )
            )
    return rows


@dataclass(frozen=True, slots=True)
class Sample:
    """One run: throughput, and CPU seconds of both ends for each Gbit."""

    megabits: float
    cpu_per_gigabit: float


def print_sample(kind: str, seconds: int) -> None:
    """Print one sample as JSON. `compare` runs this in each checkout."""
    prepare_process()
    spent: list[float] = []
    with our_path(_KINDS[kind][0]) as path:
        path.megabits(1, [])
        print(json.dumps([path.megabits(seconds, spent), path.cpu_per_gigabit(seconds)]))


def _sample_in(checkout: Path, kind: str, seconds: int) -> Sample:
    command = [sys.executable, "-m", __spec__.name, "--sample", kind, "--seconds", str(seconds)]
    result = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise BenchError(f"in {checkout}: {result.stderr[-300:]}")
    return Sample(*json.loads(result.stdout))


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
    parser.add_argument("--against", type=Path, metavar="CHECKOUT")
    parser.add_argument("--sample", choices=_KINDS, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.sample:
        print_sample(arguments.sample, arguments.seconds)
    elif arguments.against:
        run_benchmark(partial(compare, arguments.against, arguments.runs, arguments.seconds))
    else:
        run_benchmark(partial(collect, arguments.runs, arguments.seconds))
