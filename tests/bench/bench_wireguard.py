"""Encrypted TCP and round trips, compared with manual VXLAN over WireGuard and with sleeve.

    python -m tests.bench.bench_wireguard [--runs 11] [--seconds 1]

All hosts are namespaces. The manual network mirrors ours, with the same MTU: containers on a bridge, a VXLAN
device with one remote, and a WireGuard device below it. Needs a kernel with WireGuard.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_stream_benchmark, spread
from tests.bench.two_hosts import manual_path, weave_path
from tests.sealed_overlay import sealed_overlay

_RUNS: Final = 11
_PASSWORD: Final = "a password of this measurement"
_TCP_TARGET: Final = 0.97
_SLEEVE_TARGET: Final = 4.0
_ROUND_TRIP_TARGET: Final = 1.05


def collect(runs: int, seconds: int) -> list[Row]:
    """Throughput and round trip. Raises BenchError if the kernel has no WireGuard."""
    if sealed_overlay() != "wireguard":
        raise BenchError("this kernel has no WireGuard")
    with ExitStack() as stack:
        paths = {
            "ours": stack.enter_context(weave_path(overlay="wireguard", password=_PASSWORD)),
            "by_hand": stack.enter_context(manual_path()),
            "sleeve": stack.enter_context(weave_path("--no-fastdp", overlay="sleeve", password=_PASSWORD)),
        }
        for path in paths.values():
            path.megabits(1, [])  # warm up neighbour tables, forwarding entries and caches
        measures: dict[str, Callable[[], float]] = {
            name: partial(path.megabits, seconds, []) for name, path in paths.items()
        }
        rates = alternate(runs, **measures)
        round_trip_times: dict[str, list[float]] = {"ours": [], "by_hand": []}
        for _ in range(runs):
            for name, samples in round_trip_times.items():
                samples += paths[name].round_trips()
    if not all(round_trip_times.values()):
        raise BenchError("no ping replies")
    tcp, times = (paired_ratio(rates["ours"], rates[name]) for name in ("by_hand", "sleeve"))
    ours, by_hand = (statistics.median(samples) for samples in round_trip_times.values())
    return [
        Row(
            measure="TCP through WireGuard, two hosts",
            value=spread(rates["ours"], "Mbit/s"),
            baseline=f"manual {spread(rates['by_hand'], 'Mbit/s')}",
            compared=f"{tcp:.3f} x baseline",
            target=f">= {_TCP_TARGET}",
            is_met=tcp >= _TCP_TARGET,
        ),
        Row(
            measure="TCP through WireGuard, two hosts",
            value=spread(rates["ours"], "Mbit/s"),
            baseline=f"sleeve {spread(rates['sleeve'], 'Mbit/s')}",
            compared=f"{times:.1f} times",
            target=f">= {_SLEEVE_TARGET}",
            is_met=times >= _SLEEVE_TARGET,
        ),
        Row(
            measure=f"round trip, {len(round_trip_times['ours'])} pings",
            value=f"{ours:.3f} ms",
            baseline=f"manual {by_hand:.3f} ms",
            compared=f"{ours / by_hand:.3f} x baseline",
            target=f"<= {_ROUND_TRIP_TARGET}",
            is_met=ours / by_hand <= _ROUND_TRIP_TARGET,
        ),
    ]


if __name__ == "__main__":
    run_stream_benchmark(collect, description=__doc__, runs=_RUNS)
