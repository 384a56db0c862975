"""TCP and round trips between hosts with a password, beside VXLAN over WireGuard made by hand, and sleeve.

    python -m tests.bench.bench_wireguard [--runs 11] [--seconds 1]

All hosts are namespaces. The network by hand has what ours has, with the same MTU: containers on a bridge,
a VXLAN device with one remote, and a WireGuard device below it. Needs a kernel with WireGuard.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_streams, spread
from tests.bench.two_hosts import our_way, way_by_hand
from tests.sealed_overlay import sealed_overlay

_RUNS: Final = 11
_PASSWORD: Final = "a password of this measurement"
_TCP_TARGET: Final = 0.97
_SLEEVE_TARGET: Final = 4.0
_ROUND_TRIP_TARGET: Final = 1.05


def take(runs: int, seconds: int) -> list[Row]:
    """Throughput and round trip. Raises BenchError if the kernel has no WireGuard."""
    if sealed_overlay() != "wireguard":
        raise BenchError("this kernel has no WireGuard")
    with ExitStack() as stack:
        ways = {
            "ours": stack.enter_context(our_way(overlay="wireguard", password=_PASSWORD)),
            "by_hand": stack.enter_context(way_by_hand(is_encrypted=True)),
            "sleeve": stack.enter_context(our_way("--no-fastdp", overlay="sleeve", password=_PASSWORD)),
        }
        for way in ways.values():
            way.megabits(1, [])  # neighbours, forwarding entries and caches
        measures: dict[str, Callable[[], float]] = {
            name: partial(way.megabits, seconds, []) for name, way in ways.items()
        }
        rates = alternate(runs, **measures)
        trips: dict[str, list[float]] = {"ours": [], "by_hand": []}
        for _ in range(runs):
            for name, found in trips.items():
                found += ways[name].round_trips()
    if not all(trips.values()):
        raise BenchError("no ping was answered")
    tcp, times = (paired_ratio(rates["ours"], rates[name]) for name in ("by_hand", "sleeve"))
    ours, by_hand = (statistics.median(found) for found in trips.values())
    return [
        Row(
            measure="TCP through WireGuard, two hosts",
            value=spread(rates["ours"], "Mbit/s"),
            baseline=f"by hand {spread(rates['by_hand'], 'Mbit/s')}",
            compared=f"{tcp:.3f} of it",
            target=f">= {_TCP_TARGET}",
            is_met=tcp >= _TCP_TARGET,
        ),
        Row(
            measure="the same",
            value=spread(rates["ours"], "Mbit/s"),
            baseline=f"sleeve {spread(rates['sleeve'], 'Mbit/s')}",
            compared=f"{times:.1f} times",
            target=f">= {_SLEEVE_TARGET}",
            is_met=times >= _SLEEVE_TARGET,
        ),
        Row(
            measure=f"round trip, {len(trips['ours'])} pings",
            value=f"{ours:.3f} ms",
            baseline=f"by hand {by_hand:.3f} ms",
            compared=f"{ours / by_hand:.3f} of it",
            target=f"<= {_ROUND_TRIP_TARGET}",
            is_met=ours / by_hand <= _ROUND_TRIP_TARGET,
        ),
    ]


if __name__ == "__main__":
    run_streams(take, description=__doc__, runs=_RUNS)
