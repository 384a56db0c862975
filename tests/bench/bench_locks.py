"""How much one and twenty locked containers delay commands and the names of other containers.

    python -m tests.bench.bench_locks [RUNS]

The baseline is the same host with the same twenty containers, none of which is locked.
"""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial
from typing import Final

from tests.bench.docker_hosts import Hosts, on_new_hosts, time_on
from tests.bench.measure import Row, paired_difference, paired_ratio, run_benchmark, spread
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.locks import locked
from tests.lab.helpers.operations import report

_COUNTS: Final = (1, 20)
_NAME_LIMIT_MS: Final = 2000
_DELAY_LIMIT_MS: Final = 5000
_RUN: Final = "docker run -d --init --net=weave --name {} busybox sleep 1d"
_COMMANDS: Final = (
    "weave ps",
    "weave reset --force --dry-run",
    "weave dns-default enable --no-fallback",
    "weave dns-default disable",
    "weave relaunch --recreate router",
    "weave relaunch --recreate plugin",
)


def collect(runs: int, hosts: Hosts) -> list[Row]:
    host = hosts[0]
    host.run("weave launch")
    names = [f"busy{number}" for number in range(max(_COUNTS))]
    for name in names:
        host.run(_RUN.format(name))
    samples: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))
    for count in (0, *_COUNTS) * runs:
        with locked(host, *names[:count]) if count else nullcontext():
            for measure, duration_ms in _measure(host):
                samples[measure][count].append(duration_ms)
    return [
        _compare(f"{measure}, {count} locked", by_count[count], by_count[0])
        for measure, by_count in samples.items()
        for count in _COUNTS
    ]


def _measure(host: LabHost) -> Iterator[tuple[str, float]]:
    yield "weave doctor", time_on(host, "{ weave doctor || true; }")
    for command in _COMMANDS:
        yield command, time_on(host, command)
    # The new plugin is still comparing all containers, which is the worst moment.
    host.run(_RUN.format("new"))
    yield "name after a start", _time_name(host, "new")
    host.run("docker restart weave")
    until(lambda: report(host), 60, "the router responds", every=0.02)
    yield "name after the router's restart", _time_name(host, "new")
    host.run("docker rm -f new")


def _time_name(host: LabHost, name: str) -> float:
    def is_registered() -> bool:
        entries = report(host)["DNS"]["Entries"] or ()
        return any(
            entry["Hostname"] == f"{name}.weave.local." and not entry["Tombstone"] for entry in entries
        )

    began = time.monotonic()
    until(is_registered, 60, f"{name} is registered", every=0.02)
    return 1000 * (time.monotonic() - began)


def _compare(measure: str, values: list[float], baseline: list[float]) -> Row:
    is_command = measure.startswith("weave")
    delay_ms = paired_difference(values, baseline)
    return Row(
        measure=measure,
        value=spread(values, "ms"),
        baseline=spread(baseline, "ms"),
        compared=f"{paired_ratio(values, baseline):.2f}, {delay_ms:+.0f} ms",
        target=f"+{_DELAY_LIMIT_MS} ms" if is_command else f"{_NAME_LIMIT_MS} ms",
        is_met=delay_ms <= _DELAY_LIMIT_MS if is_command else max(values) <= _NAME_LIMIT_MS,
    )


if __name__ == "__main__":
    repetitions = int(sys.argv[1]) if len(sys.argv) > 1 else 3
    run_benchmark(partial(on_new_hosts, partial(collect, repetitions), engine="28.5"))
