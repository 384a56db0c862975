"""Cost of up to 10,000 DNS names: gossip size, encoding and decoding time, lookups and memory.

    python -m tests.bench.bench_names

Each row also shows the growth factor from 100 to 10,000 names.
"""

from __future__ import annotations

import random
import statistics
import time
import tracemalloc
from collections.abc import Callable
from typing import Final

from tests.bench.measure import Row, run_benchmark
from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.fakes.names import lookup
from weave_cli.base.names import PeerName
from weave_cli.router.dns.registry.registry import NameRegistry

_COUNTS: Final = (100, 1000, 10_000)
_RUNS: Final = 5
_LOOKUPS: Final = 100_000
_NOW: Final = 1_800_000_000.0


def collect() -> list[Row]:
    """Return one row per metric, with one value per name count."""
    columns = [_measure(count) for count in _COUNTS]
    return [
        Row(
            measure=measure,
            value=" / ".join(f"{column[measure]:.{3 if column[measure] < 10 else 0}f}" for column in columns),
            compared=f"x {columns[-1][measure] / columns[0][measure]:.0f} for x 100",
        )
        for measure in columns[0]
    ]


def _measure(count: int) -> dict[str, float]:
    """Return values by label; labels include the unit."""
    tracemalloc.start()
    ours = _registry(1, count)
    allocated, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    data = _state(ours, 0)
    others = [_registry(2, 0) for _ in range(_RUNS)]
    first = [_ms(lambda other=other: other.on_gossip(data, _NOW)) for other in others]  # type: ignore[misc]
    return {
        "memory, kB": allocated / 1000,
        "gossip, kB": len(data) / 1000,
        "written, ms": statistics.median(_ms(lambda run=run: _state(ours, run)) for run in range(_RUNS)),  # type: ignore[misc]
        "read when new, ms": statistics.median(first),
        "read when known, ms": statistics.median(
            _ms(lambda run=run: others[0].on_gossip(data, _NOW + run))  # type: ignore[misc]
            for run in range(_RUNS)
        ),
        "one name added, ms": statistics.median(
            _ms(lambda run=run: ours.add("new.weave.local.", f"n{run}", run, _NOW))  # type: ignore[misc]
            for run in range(_RUNS)
        ),
        "lookups, 1000/s": _LOOKUPS / _ms(lambda: _look_up(others[0])),
    }


def _registry(number: int, names: int) -> NameRegistry:
    """Build a registry whose container IDs are as long as Docker's."""
    registry = NameRegistry(name=PeerName(number), domain="weave.local.", directory=AllPeersKnown())
    registry.channel = NullChannel()
    rng = random.Random(number)
    for index in range(names):
        registry.add(
            f"service-{index}.weave.local.", f"{rng.getrandbits(256):064x}", 0x0A200000 + index, _NOW
        )
    registry.on_wake(_NOW + 10)
    return registry


def _state(registry: NameRegistry, later: int) -> bytes:
    state = registry.complete_state(_NOW)
    assert state is not None
    return state.encode(_NOW + later)


def _look_up(registry: NameRegistry) -> None:
    for _ in range(_LOOKUPS):
        lookup(registry, "service-77.weave.local.")


def _ms(work: Callable[[], object]) -> float:
    start_time = time.perf_counter()
    work()
    return (time.perf_counter() - start_time) * 1000


if __name__ == "__main__":
    run_benchmark(collect)
