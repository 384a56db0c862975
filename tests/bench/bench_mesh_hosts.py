"""How long separate hosts take to connect all pairs, by simulation.

    python -m tests.bench.bench_mesh_hosts [--cores SHARE] [HOSTS ...]

The pace of dialling is the router's own code; it reacts to how long introductions take. The rest of a router
is a queue of CPU work, with the cost per connection that `bench_mesh` measured. Complete router cores
are too slow for 200 hosts.

Time runs from when all hosts know each other until the last pair is connected. The line for shared cores can
be compared with `bench_mesh`, which also waits until every router knows of every connection.
"""

from __future__ import annotations

import argparse
import heapq
import random
import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from tests.bench.growth import Figures, render_growth
from weave_cli.router.mesh.dialling.pace import DialPace
from weave_cli.router.mesh.dialling.schedule import DEFERRAL_S

#: By mesh size, the CPU time of both ends for each connection, including gossip and heartbeats meanwhile.
_MEASURED_S: Final = {20: 0.060, 50: 0.057, 100: 0.126}
#: The part of that which each end spends before the introduction is complete: all of it in a small mesh.
_INTRODUCTION_S: Final = _MEASURED_S[20] / 2
_ROUND_TRIP_S: Final = 0.001
#: As in weave_cli/router/mesh/dialling/connection_maker.py and schedule.py.
_EVALUATION_GAP_S, _DEFERRAL_DOUBLES_AT = 0.1, 20
_SEEDS: Final = 3


@dataclass(slots=True)
class _Cpu:
    cores: float
    free_at: float = 0.0

    def run(self, cost_s: float, now: float) -> float:
        """Queue work, and return when it is done."""
        self.free_at = max(self.free_at, now) + cost_s / self.cores
        return self.free_at


class _Host:
    def __init__(self, number: int, count: int, cpu: _Cpu, rng: random.Random) -> None:
        self.number, self.cpu, self.pace = number, cpu, DialPace(rng)
        self.unconnected = set(range(1, count)) - {number} if number else set()
        self.attempts = 0
        self.deferred_until = 0.0
        # Of each pair, the host with the higher name dials first.
        deferral_s = DEFERRAL_S * (1 + (count - number) / _DEFERRAL_DOUBLES_AT)
        self._targets = sorted(
            (
                (rng.uniform(deferral_s, 2 * deferral_s) if other > number else -rng.random(), other)
                for other in self.unconnected
            ),
            reverse=True,
        )

    def take_target(self, now: float) -> int | None:
        """The next host to dial, if one is due."""
        while self._targets and self._targets[-1][1] not in self.unconnected:
            self._targets.pop()
        if not self._targets or self.attempts >= self.pace.max_concurrent or now < self.pace.paused_until:
            return None
        due, other = self._targets[-1]
        if other > self.number and now < max(due, self.deferred_until):
            return None
        return self._targets.pop()[1]


def connection_cost_s(count: int) -> float:
    """Interpolate the measurements. Beyond them the cost grows linearly, as descriptions of peers do."""
    lower = max((size for size in list(_MEASURED_S)[:-1] if size <= count), default=min(_MEASURED_S))
    upper = min(size for size in _MEASURED_S if size > lower)
    return _MEASURED_S[lower] + (_MEASURED_S[upper] - _MEASURED_S[lower]) * (count - lower) / (upper - lower)


def simulate(cpus: Sequence[_Cpu], seed: int) -> float:
    """Return the simulated seconds until all pairs are connected. All hosts start connected to the first."""
    count, rng = len(cpus), random.Random(seed)
    hosts = [_Host(number, count, cpu, rng) for number, cpu in enumerate(cpus)]
    remainder_s = max(connection_cost_s(count) / 2 - _INTRODUCTION_S, 0)
    now, missing = 0.0, (count - 1) * (count - 2) // 2
    # Each activity is a generator that yields the time at which it continues.
    queue: list[tuple[float, int, Iterator[float]]] = []

    def schedule(when: float, activity: Iterator[float]) -> None:
        heapq.heappush(queue, (when, id(activity), activity))

    def evaluate(host: _Host) -> Iterator[float]:
        while host.unconnected:
            host.pace.update(len(host.unconnected), missing, now)
            while (other := host.take_target(now)) is not None:
                host.attempts += 1
                host.pace.began(now)
                schedule(now, dial(host, hosts[other]))
            yield now + max(_EVALUATION_GAP_S, min(host.pace.pause_s / 5, 2))

    def dial(caller: _Host, listener: _Host) -> Iterator[float]:
        nonlocal missing
        started_at = now
        for end in (listener, caller):
            yield end.cpu.run(_INTRODUCTION_S, now) + 2 * _ROUND_TRIP_S
        caller.attempts -= 1
        caller.pace.responded(now - started_at, _ROUND_TRIP_S, now)
        if listener.number in caller.unconnected:  # unless both have dialled
            missing -= 1
            for end, other in ((caller, listener), (listener, caller)):
                end.unconnected.remove(other.number)
                end.cpu.run(remainder_s, now)
                if other.number > end.number:
                    end.deferred_until = now + DEFERRAL_S + end.pace.pause_s

    for host in hosts:
        schedule(rng.uniform(0, _EVALUATION_GAP_S), evaluate(host))
    while missing:
        now, _, activity = heapq.heappop(queue)
        if (when := next(activity, None)) is not None:
            schedule(when, activity)
    return max(now, *(cpu.free_at for cpu in cpus))


def measure(count: int, cores_each: float) -> Figures:
    def median_s(cores: float, *, is_shared: bool = False) -> float:
        runs = (
            [_Cpu(cores)] * count if is_shared else [_Cpu(cores) for _ in range(count)] for _ in range(_SEEDS)
        )
        return statistics.median(simulate(cpus, seed) for seed, cpus in enumerate(runs))

    figures = {
        "CPU budget of each router, s": connection_cost_s(count) * (count - 1) / 2,
        "simulated, separate hosts, s": median_s(cores_each),
    }
    if count <= max(_MEASURED_S):
        figures["simulated, two cores for all, s"] = median_s(2, is_shared=True)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("hosts", type=int, nargs="*", default=(50, 100, 200), help="sizes of the meshes")
    parser.add_argument("--cores", type=float, default=1, help="share of a core that each router gets")
    options = parser.parse_args()
    print(render_growth("hosts", {str(count): measure(count, options.cores) for count in options.hosts}))


if __name__ == "__main__":
    main()
