"""What weave costs a host with the recommended setup, compared with a release in the same run.

    python -m tests.bench.bench_host_cost [--engine VERSION] [--containers 40] [--churn-minutes N] [COMMIT]

Each build has an encrypted mesh of two hosts. The first runs the containers on a created network, and is
measured, at the same time for both builds. The CPU time of starts is measured as in bench_starts, and memory
as in bench_footprint. Doctor's CPU time includes Docker's. Traffic counts the frames of both directions.

With `--churn-minutes`, this build then starts and removes one container after another, and the router's
resident memory is read after each tenth of that time.
"""

from __future__ import annotations

import argparse
import statistics
import time
from functools import partial
from typing import Final

from tests.bench.bench_footprint import measure_cpu_ms, read_memory_mb
from tests.bench.bench_starts import ANNOUNCING_S, DAEMONS, DEADLINE_S, measure_starts, read_rows
from tests.bench.builds import install_build
from tests.bench.growth import Figures
from tests.bench.measure import Row, run_benchmark
from tests.bench.start_cost import IDLE, ROUND_S
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.operations import at_once
from tests.lab.helpers.other_builds import OTHER
from tests.releases import RELEASES

_RUNS: Final = 7
_IDLE_S: Final = 240
_RUN: Final = "docker run -d --init --net=shop busybox sleep 1d"
_CHURN: Final = "docker run --rm --net=shop busybox sleep 1"


def _fill(host: LabHost, peer: LabHost, containers: int) -> None:
    host.run(f"{OTHER} launch --encrypt && {OTHER} network create --subnet 10.48.0.0/22 shop", timeout=300)
    peer.run(f"{OTHER} launch --join {host.run(f'{OTHER} invite -q')}", timeout=300)
    host.run(f"docker network create plain && seq {containers} | xargs -P4 -I. {_RUN}", timeout=DEADLINE_S)
    time.sleep(ANNOUNCING_S)


def _count_bytes(host: LabHost) -> int:
    fields = host.run("grep eth0: /proc/net/dev").partition(":")[2].split()
    return int(fields[0]) + int(fields[8])


def _measure_idle(host: LabHost) -> Figures:
    before, started_at = _count_bytes(host), time.monotonic()
    rows = read_rows(host, f"start_cost {round(_IDLE_S / ROUND_S)} {IDLE}")
    bytes_per_s = (_count_bytes(host) - before) / (time.monotonic() - started_at)
    return {
        "CPU time in four idle minutes, ms": sum(row[daemon] for row in rows for daemon in DAEMONS),
        "idle traffic, MB a day": bytes_per_s * 86400 / 1e6,
    }


def _measure_starts(host: LabHost) -> Figures:
    figures = measure_starts(host, _RUNS)
    return {
        "the daemons' CPU time for a start and removal, ms": figures["weave: our daemons, ms"],
        "the same on a bridge, ms": figures["bridge: our daemons, ms"],
    }


def _measure_doctor_and_memory(host: LabHost) -> Figures:
    runs = [measure_cpu_ms(host, f"{OTHER} doctor || true", 1) for _ in range(5)]
    return {
        "CPU time of weave doctor, ms": statistics.median(runs),
        "memory (PSS), MB": read_memory_mb(host)["total"],
    }


def _churn(host: LabHost, minutes: float) -> list[Row]:
    rows = []
    count = 0
    for _ in range(10):
        deadline = time.monotonic() + minutes * 6
        while time.monotonic() < deadline:
            host.run(_CHURN)
            count += 1
        kilobytes = int(host.run("ps -o rss= -p $(pgrep -of 'm weave_cli[.]router')"))
        measure = f"the router's memory (RSS) after {count} containers"
        rows.append(Row(measure=measure, value=f"{kilobytes / 1000:.1f} MB"))
    return rows


def collect(arguments: argparse.Namespace) -> list[Row]:
    rows = []
    with Lab(engines.prepare(arguments.engine)) as lab:
        new, new_peer, old, old_peer = hosts = lab.hosts(4)
        for host, release in zip(hosts, (None, None, arguments.commit, arguments.commit), strict=True):
            install_build(host, release)
        at_once(*(partial(_fill, *pair, arguments.containers) for pair in ((new, new_peer), (old, old_peer))))
        for measure in (_measure_idle, _measure_starts, _measure_doctor_and_memory):
            ours, theirs = at_once(partial(measure, new), partial(measure, old))
            rows += [
                Row(
                    measure=name,
                    value=f"{value:.0f}",
                    baseline=f"{theirs[name]:.0f}",
                    compared=f"{value / theirs[name]:.2f} x",
                )
                for name, value in ours.items()
            ]
        return rows + (_churn(new, arguments.churn_minutes) if arguments.churn_minutes else [])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", nargs="?", default=RELEASES[-1])
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--containers", type=int, default=40)
    parser.add_argument("--churn-minutes", type=float, default=0)
    run_benchmark(partial(collect, parser.parse_args()))
