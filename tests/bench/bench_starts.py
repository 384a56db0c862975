"""The CPU time that a container's start and removal cost our daemons, compared with dockerd's own.

    python -m tests.bench.bench_starts [--engine VERSION] [--release COMMIT] [--runs 5] [CONTAINERS ...]

The host has an encrypted launch, and the given numbers of containers on a created network. One more is run
and removed there, or on a bridge. Each figure is a median, less the CPU time of an idle period of the same
length, which has a row of its own. `--release` also measures that commit, at the same time on another host.
A container on a bridge costs something too: the router guards its port, and both other daemons inspect it,
because it may be a sidecar or get an interface from `weave attach`.
The last rows are the delays of protections and repairs, which a cheaper start must not prolong.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import time
from functools import partial
from typing import Any, Final

from tests.bench.builds import install_builds
from tests.bench.docker_hosts import REPOSITORY
from tests.bench.growth import Figures, render_growth
from tests.bench.measure import prepare_process
from tests.bench.start_cost import IDLE, PROGRAMS
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.operations import at_once
from tests.lab.helpers.other_builds import OTHER

DEADLINE_S: Final = 1800.0
#: The router repeats the announcements of new containers for this long.
ANNOUNCING_S: Final = 75.0
DAEMONS: Final = tuple(program for program in PROGRAMS if program != "dockerd")


def measure(host: LabHost, counts: list[int], runs: int) -> dict[int, Figures]:
    host.run(f"{OTHER} launch --encrypt && {OTHER} network create --subnet 10.48.0.0/22 shop", timeout=300)
    host.run("docker network create plain")
    run = "docker run -d --init --net=shop busybox sleep 1d"
    columns = {}
    for before, count in zip([0, *counts], counts, strict=False):
        host.run(f"seq {count - before} | xargs -P4 -I. {run}", timeout=DEADLINE_S)
        time.sleep(ANNOUNCING_S)
        columns[count] = measure_starts(host, runs) | _measure_delays(host, runs)
    return columns


def read_rows(host: LabHost, program: str) -> list[dict[str, Any]]:
    output = host.run(f"cd {REPOSITORY} && {sys.executable} -m tests.bench.{program}", timeout=DEADLINE_S)
    return list(map(json.loads, output.splitlines()))


def _measure_delays(host: LabHost, runs: int) -> Figures:
    rows = read_rows(host, f"repair_delays {runs}")
    return {f"delay: {name}, ms": statistics.median(row[name] for row in rows) for name in rows[0]}


def measure_starts(host: LabHost, runs: int) -> Figures:
    rows = read_rows(host, f"start_cost {runs} {IDLE} shop plain")

    def read_median(network: str, program: str) -> float:
        return statistics.median(row[program] for row in rows if row["network"] == network)

    figures = {}
    for label, network in (("weave", "shop"), ("bridge", "plain")):
        used = {program: read_median(network, program) - read_median(IDLE, program) for program in PROGRAMS}
        figures |= {f"{label}: {program}, ms": used_ms for program, used_ms in used.items()}
        figures[f"{label}: our daemons, ms"] = ours = sum(used[program] for program in DAEMONS)
        figures[f"{label}: our daemons / dockerd"] = ours / used["dockerd"]
    figures["idle: our daemons, ms"] = sum(read_median(IDLE, program) for program in DAEMONS)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("containers", type=int, nargs="*", default=[3, 40], help="in ascending order")
    parser.add_argument("--engine", default=engines.INSTALLED)
    parser.add_argument("--release", metavar="COMMIT")
    parser.add_argument("--runs", type=int, default=5)
    arguments = parser.parse_args()
    prepare_process()
    with Lab(engines.prepare(arguments.engine)) as lab:
        hosts = install_builds(lab, arguments.release)
        results = at_once(
            *(partial(measure, host, arguments.containers, arguments.runs) for host in hosts.values())
        )
    columns = {
        f"{build} {count}": figures
        for build, by_count in zip(hosts, results, strict=True)
        for count, figures in by_count.items()
    }
    print(render_growth("build, containers", columns))


if __name__ == "__main__":
    main()
